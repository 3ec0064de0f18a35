upgrader:
  targets:
    etcd:
      executable: /usr/local/bin/etcd
      # Only for a single member. In a cluster, leave `database` out: a member whose data is rewound cannot rejoin.
      database: /var/lib/etcd
      allow: [registry.example/etcd]
      probes:
        - http: http://127.0.0.1:2379/health
      companions: [/usr/local/bin/etcdctl] # added by hand
