upgrader:
  targets:
    caddy:
      executable: /usr/bin/caddy
      database: /var/lib/caddy
      allow: [registry.example/caddy]
      probes:
        - http: http://127.0.0.1:80/
