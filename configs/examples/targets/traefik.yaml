upgrader:
  targets:
    traefik:
      executable: /usr/local/bin/traefik
      versionArgs: [version]
      config: /etc/traefik/traefik.yml
      allow: [registry.example/traefik]
      probes:
        - tcp: 127.0.0.1:80
        - http: http://127.0.0.1:8080/
