upgrader:
  targets:
    etcd:
      executable: /usr/local/bin/etcd
      database: /var/lib/etcd
      allow: [registry.example/etcd]
      probes:
        - tcp: 127.0.0.1:2379
      companions: [/usr/local/bin/etcdctl] # added by hand
