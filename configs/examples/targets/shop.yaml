upgrader:
  targets:
    shop:
      directory: /opt/shop
      executable: /opt/shop/wsgi.py
      format: any
      runsFrom: [/opt/python/bin/python3.14]
      versionArgs: []
      config: /opt/shop/config.json
      database: /opt/shop/instance
      allow: [registry.example/shop]
      probes:
        - tcp: 127.0.0.1:8000
