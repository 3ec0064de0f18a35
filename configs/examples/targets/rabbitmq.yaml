upgrader:
  targets:
    rabbitmq:
      directory: /opt/rabbitmq
      executable: /opt/rabbitmq/sbin/rabbitmq-server
      format: any
      runsFrom: [/opt/runtime/rabbitmq-server/lib/erlang/erts-15.2.7/bin/beam.smp]
      versionArgs: []
      config: /etc/rabbitmq
      database: /var/lib/rabbitmq
      allow: [registry.example/rabbitmq]
      probes:
        - tcp: 127.0.0.1:4369
        - http: http://127.0.0.1:15673/
