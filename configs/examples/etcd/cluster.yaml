# Beehive's replicas probe the members over the network, with a client certificate from a Secret. With the chart, put
# the section etcdmanager under the value `config`, and set secretMounts: { etcd-client: /etc/beehive-etcd }.
informer:
  namespace: kubeedge

etcdmanager:
  distribution: kubeadm # or k3s or rke2; for other clusters, set nodeSelector and nameAnnotation instead
  endpoints:
    - https://10.0.0.1:2379
    - https://10.0.0.2:2379
    - https://[fd00::3]:2379
  caFile: /etc/beehive-etcd/ca.crt
  certFile: /etc/beehive-etcd/tls.crt
  keyFile: /etc/beehive-etcd/tls.key
