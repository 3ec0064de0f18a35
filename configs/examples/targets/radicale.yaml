upgrader:
  targets:
    radicale:
      directory: /opt/radicale
      executable: /opt/radicale/bin/radicale
      format: any
      config: /etc/radicale/config
      database: /var/lib/radicale
      allow: [registry.example/radicale]
      probes:
        - http: http://127.0.0.1:5232/
