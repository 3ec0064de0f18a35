upgrader:
  targets:
    nginx:
      executable: /usr/sbin/nginx
      versionArgs: [-v]
      config: /etc/nginx
      allow: [registry.example/nginx]
      probes:
        - http: http://127.0.0.1:80/
