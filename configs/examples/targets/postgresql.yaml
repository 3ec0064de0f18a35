upgrader:
  targets:
    postgresql:
      link: /usr/local/pgsql
      executable: /usr/local/pgsql/bin/postgres
      database: /var/lib/pgsql/data
      allow: [registry.example/postgresql]
      probes:
        - tcp: 127.0.0.1:5432
