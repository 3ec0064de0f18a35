upgrader:
  targets:
    gitea:
      executable: /usr/local/bin/gitea
      config: /etc/gitea/app.ini
      database: /var/lib/gitea
      allow: [registry.example/gitea]
      probes:
        - http: http://127.0.0.1:3001/
