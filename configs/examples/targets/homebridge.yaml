upgrader:
  targets:
    homebridge:
      directory: /usr/lib/node_modules/homebridge
      executable: /usr/lib/node_modules/homebridge/bin/homebridge
      format: any
      runsFrom: [/opt/runtime/node/bin/node]
      database: /var/lib/homebridge
      allow: [registry.example/homebridge]
      probes:
        - tcp: 127.0.0.1:8581
