# beehive --mode edge --config edge.yaml
# Omitted settings have their defaults; `beehive config show edge.yaml` prints everything with its value.
runtime:
  data: /var/lib/beehive
  admin: { port: 10360 } # probes and metrics; 10350 is EdgeCore's readOnlyPort

edgehub:
  servers: ["cloud.example:10000"] # tried in order
  identity: /etc/beehive/pki # written by `beehive edge join`

upgrader:
  serviceManager: systemd
  # The installer lists further targets in targets.yaml beside this file; `beehive keadm targets` shows them all.
  target: # the default one: EdgeCore in KubeEdge's layout; the program is the one that its unit starts
    service: edgecore
  images:
    allow: [docker.io/kubeedge/installation-package] # the repositories from which jobs may install it
    requireDigest: false
  soak: 30s
