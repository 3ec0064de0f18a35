upgrader:
  targets:
    radicale:
      executable: /opt/radicale/bin/radicale
      format: any
      companions: [/opt/radicale/lib/python3.11/site-packages]
      config: /etc/radicale/config
      database: /var/lib/radicale
      allow: [registry.example/radicale]
      probes:
        - tcp: 127.0.0.1:5232
