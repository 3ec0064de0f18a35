upgrader:
  targets:
    nodered:
      directory: /usr/lib/node_modules/node-red
      executable: /usr/lib/node_modules/node-red/red.js
      format: any
      runsFrom: [/opt/runtime/node/bin/node]
      database: /home/nodered/.node-red
      allow: [registry.example/nodered]
      probes:
        - http: http://127.0.0.1:1880/
