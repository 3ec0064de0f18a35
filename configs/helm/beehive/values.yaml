# Every value is checked against values.schema.json.

image:
  # Repository of the image that the Dockerfile's target `cloud` makes.
  repository: beehive
  # Its tag; empty: the chart's appVersion. Better: digest.
  tag: ""
  # sha256:… of the image; wins over tag.
  digest: ""
  # Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent
  # Secrets of this namespace with which the image is pulled: [{ name: … }].
  pullSecrets: []

# One leads; the others serve webhooks and are ready to take over.
replicas: 2

# Where edge hosts connect.
hub:
  # Names and addresses by which edge hosts reach the Service; they go into its certificate.
  advertise: []
  service:
    type: LoadBalancer # LoadBalancer, NodePort or ClusterIP
    # Local: the hub sees the hosts' own addresses, by which it limits connections. Cluster: all come from a few addresses,
    # and one stranger can take the places of all. Empty: Local for LoadBalancer; Cluster for NodePort, where with Local
    # only the node of the leading Pod answers.
    externalTrafficPolicy: ""
    # What the load balancer of your cloud wants to be told.
    annotations: {}
    # Where sessions go.
    websocketPort: 10000
    # Where hosts join.
    httpsPort: 10002
    # Ports of the nodes, for NodePort; 0 lets Kubernetes choose.
    websocketNodePort: 0
    httpsNodePort: 0 # as above

webhook:
  # Judges jobs when they are made, and converts v1alpha1. Without it the CRD's own rules still hold.
  enabled: true
  # Fail refuses jobs while no replica answers; Ignore lets the CRD's rules and the controller judge alone.
  failurePolicy: Ignore

# More of cloud.yaml, merged over what this chart sets; `beehive config show` lists everything.
config: {}

# Secrets of this namespace to mount, name -> directory, such as the etcd client certificate.
secretMounts: {}

networkPolicy:
  # Lets the hub, the webhook and the metrics be reached, and nothing else of the Pods.
  enabled: true
  # Who may scrape /metrics: NetworkPolicy peers; empty: anybody in the cluster.
  metricsFrom: []

podDisruptionBudget:
  # Keeps one replica while nodes are drained; only with two replicas or more.
  enabled: true

metrics:
  # Both need the Prometheus operator's CRDs.
  serviceMonitor: { enabled: false, interval: 30s, labels: {} }
  prometheusRule: { enabled: false, labels: {} } # labels: by which your Prometheus selects it

resources:
  # What one replica is sure to get.
  requests: { cpu: 100m, memory: 128Mi }
  # Where one replica is ended; its CPU has no limit, for a throttled leader is a slow one.
  limits: { memory: 1Gi }

# A PriorityClass, such as system-cluster-critical; empty: none.
priorityClassName: ""
# Labels of the nodes on which the replicas may run.
nodeSelector: {}
# The Pods can read the CA key, so they avoid nodes with the label node-role.kubernetes.io/edge. true lifts that rule.
allowEdgeNodes: false
# Lets Beehive list the Pods of all namespaces, which jobs with spec.verify.pods need. A Pod's spec may contain secrets.
allowPodVerification: false
# Affinity of the Pods. The rule against edge nodes is added to each required node selector term.
affinity: {}
# More environment variables of the container, such as HTTPS_PROXY: [{ name: …, value: … }], or with valueFrom.
env: []
# Tolerations of the Pods. The default lets them run on control-plane nodes too.
tolerations:
  - { key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule }
# Added to the Pods; labels that the chart sets itself are refused.
podAnnotations: {}
podLabels: {} # as above
