upgrader:
  targets:
    tomcat:
      directory: /opt/tomcat
      executable: /opt/tomcat/bin/catalina.sh
      format: any
      runsFrom: [/opt/runtime/java/lib/jvm/bin/java]
      versionArgs: [version]
      exclude: [/opt/tomcat/logs, /opt/tomcat/webapps/docs, /opt/tomcat/webapps/examples, /opt/tomcat/webapps/manager, /opt/tomcat/webapps/host-manager] # extended by hand
      config: /opt/tomcat/conf
      allow: [registry.example/tomcat]
      probes:
        - http: http://127.0.0.1:8004/
