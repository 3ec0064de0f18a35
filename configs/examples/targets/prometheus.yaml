upgrader:
  targets:
    prometheus:
      executable: /usr/local/bin/prometheus
      versionArgs: []
      config: /etc/prometheus/prometheus.yml
      database: /var/lib/prometheus
      allow: [registry.example/prometheus]
      probes:
        - http: http://127.0.0.1:9090/
