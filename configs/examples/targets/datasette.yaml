upgrader:
  targets:
    datasette:
      executable: /opt/datasette/bin/datasette
      format: any
      companions: [/opt/datasette/lib/python3.11/site-packages]
      database: /var/lib/datasette
      allow: [registry.example/datasette]
      probes:
        - tcp: 127.0.0.1:8001
