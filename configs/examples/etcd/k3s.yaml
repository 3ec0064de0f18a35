# Beehive as a process on each K3s server, instead of the chart's DaemonSet (etcd.distribution=k3s). Run it as root:
#   beehive --mode cloud --config k3s.yaml --modules informer,etcdmanager
# It stores the report that the quorum gate reads, and exports metrics. K3s keeps managing the members.
# For RKE2, replace every "k3s" in this file with "rke2".
runtime:
  data: /var/lib/beehive-etcd # the agent has /var/lib/beehive
  admin: { address: 0.0.0.0, port: 10361 } # the agent has 10350 or 10360

informer:
  kubeconfig: /etc/rancher/k3s/k3s.yaml
  leaderElection: false # the process on the etcd leader's server writes the report
  nodesOnly: true

etcdmanager:
  distribution: k3s
  endpoints: ["https://127.0.0.1:2379"]
  localEndpoint: https://127.0.0.1:2379
  caFile: /var/lib/rancher/k3s/server/tls/etcd/server-ca.crt
  certFile: /var/lib/rancher/k3s/server/tls/etcd/client.crt
  keyFile: /var/lib/rancher/k3s/server/tls/etcd/client.key
