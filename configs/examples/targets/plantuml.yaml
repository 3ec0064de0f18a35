upgrader:
  targets:
    plantuml:
      executable: /opt/plantuml/plantuml.jar
      format: any
      allow: [registry.example/plantuml]
      probes:
        - http: http://127.0.0.1:8080/
