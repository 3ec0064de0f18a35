# beehive --mode cloud --config cloud.yaml
# Omitted settings have their defaults; `beehive config show cloud.yaml` prints everything with its value.
runtime:
  data: /var/lib/beehive
  logFormat: json
  admin: { address: 0.0.0.0, port: 10350 }

informer: # without server or kubeconfig: the Pod's own ServiceAccount
  namespace: kubeedge

taskmanager:
  cloud:
    offlineAfter: 90s # a node without a session for this long counts as offline when its turn comes

admission: # the webhook and the conversion of v1alpha1; see configs/webhooks.yaml
  register: { service: beehive-admission, namespace: kubeedge }

cloudhub:
  websocket: { port: 10000 }
  https: { port: 10002 }
  advertise: [cloud.example, 127.0.0.1] # names and addresses by which edge hosts reach the hub

etcdmanager:
  endpoints: [] # such as https://10.0.0.1:2379, with caFile, certFile and keyFile
