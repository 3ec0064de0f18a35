upgrader:
  targets:
    mosquitto:
      executable: /usr/sbin/mosquitto
      versionArgs: []
      install: package
      packages: [mosquitto, libmosquitto1, mosquitto-clients]
      config: /etc/mosquitto
      database: /var/lib/mosquitto
      allow: [registry.example/mosquitto]
      probes:
        - tcp: 127.0.0.1:1884
