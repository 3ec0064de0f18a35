upgrader:
  targets:
    valkey:
      executable: /usr/local/bin/valkey-server
      config: /etc/valkey/valkey.conf
      database: /var/lib/valkey
      allow: [registry.example/valkey]
      probes:
        - tcp: 127.0.0.1:6379
      companions: [/usr/local/bin/valkey-cli] # added by hand
