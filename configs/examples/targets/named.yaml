upgrader:
  targets:
    named:
      executable: /usr/sbin/named
      versionArgs: []
      install: package
      packages: [bind9, bind9-host, bind9-libs, bind9-utils]
      config: /etc/default/named
      allow: [registry.example/named]
      probes:
        - tcp: 127.0.0.1:53
