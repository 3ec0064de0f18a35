upgrader:
  targets:
    nats:
      executable: /usr/sbin/nats-server
      config: /etc/nats-server.conf
      database: /srv/messages
      allow: [registry.example/nats]
      probes:
        - tcp: 127.0.0.1:4222
