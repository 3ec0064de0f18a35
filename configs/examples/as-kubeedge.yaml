# A job in the form that KubeEdge's documentation and Go clients use. It applies unchanged.
apiVersion: operations.kubeedge.io/v1alpha2
kind: NodeUpgradeJob
metadata:
  name: as-kubeedge
spec:
  version: v1.23.1
  timeoutSeconds: 0
  nodeNames: [edge-1]
  image: kubeedge/installation-package
  imageDigestGatter: null
  concurrency: 1
  failureTolerate: "0.5"
  checkItems: [cpu, mem, disk]
  requireConfirmation: false
