upgrader:
  targets:
    rclone:
      executable: /home/rclone/bin/rclone
      database: /home/rclone/shared
      allow: [registry.example/rclone]
      probes:
        - http: http://127.0.0.1:8080/
