# Beehive next to K3s' embedded etcd, one replica per server node (a DaemonSet on control-plane nodes, hostNetwork).
# Only the replica whose own member is the etcd leader acts. Where K3s itself writes the condition EtcdIsVoter,
# Beehive only observes, and logs that once.
# beehive --mode cloud --config k3s.yaml --modules informer,etcdmanager
informer:
  namespace: kubeedge
  leaderElection: false # etcd's leader decides instead of a Lease

etcdmanager:
  endpoints: ["https://127.0.0.1:2379"]
  localEndpoint: https://127.0.0.1:2379
  caFile: /var/lib/rancher/k3s/server/tls/etcd/server-ca.crt
  certFile: /var/lib/rancher/k3s/server/tls/etcd/client.crt
  keyFile: /var/lib/rancher/k3s/server/tls/etcd/client.key
  httpUrl: https://127.0.0.1:2382 # K3s serves /debug/vars on loopback only; it distinguishes a snapshot from a stall
  # RKE2:
  # annotations: etcd.rke2.cattle.io
  # progressKey: rke2/etcd/learnerProgress
