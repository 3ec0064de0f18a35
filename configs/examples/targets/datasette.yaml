upgrader:
  targets:
    datasette:
      directory: /opt/datasette
      executable: /opt/datasette/bin/datasette
      format: any
      database: /var/lib/datasette
      allow: [registry.example/datasette]
      probes:
        - http: http://127.0.0.1:8001/
