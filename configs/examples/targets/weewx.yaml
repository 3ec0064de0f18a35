upgrader:
  targets:
    weewx:
      directory: /opt/weewx
      executable: /opt/weewx/bin/weewxd
      format: any
      config: /var/lib/weewx/weewx.conf
      database: /var/lib/weewx
      allow: [registry.example/weewx]
