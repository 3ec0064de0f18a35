# Beehive in the cluster, one replica (or several, of which the holder of the Lease acts), with client certificates
# for etcd mounted from a Secret. They are read again when they change.
informer:
  namespace: kubeedge

etcdmanager:
  endpoints:
    - https://10.0.0.1:2379
    - https://10.0.0.2:2379
    - https://[fd00::3]:2379
  caFile: /etc/beehive/etcd/ca.crt
  certFile: /etc/beehive/etcd/tls.crt
  keyFile: /etc/beehive/etcd/tls.key
  learnerStallTimeout: 5m # a learner that makes no progress for longer is removed
  promotionLag: 1000 # log entries that it may lag behind and still be promoted
  # kubeadm names members after their Nodes:
  # nameAnnotation: metadata.name
  # To report only, without writing conditions or changing members:
  # observeOnly: true
