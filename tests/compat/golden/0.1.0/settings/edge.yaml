# beehive --mode edge --config edge.yaml
# What is not said here has its default; `beehive config show edge.yaml` prints everything with its value.
runtime:
  data: /var/lib/beehive

edgehub:
  servers: ["cloud.example:10000"] # tried in order
  identity: /etc/beehive/pki # written by `beehive edge join`

upgrader:
  serviceManager: systemd
  target: # EdgeCore as KubeEdge lays it out; the program is the one that its unit starts
    service: edgecore
  images:
    allow: [docker.io/kubeedge/installation-package] # the owner of this host decides what may be installed
    requireDigest: false
  soak: 30s
