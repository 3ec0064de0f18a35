upgrader:
  targets:
    artemis:
      directory: /opt/artemis
      executable: /opt/artemis/lib/artemis-boot.jar
      format: any
      versionArgs: []
      config: /var/lib/artemis/etc/login.config
      database: /var/lib/artemis
      allow: [registry.example/artemis]
      probes:
        - tcp: 127.0.0.1:1883
