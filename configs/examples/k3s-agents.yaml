# K3s versions have build metadata. The image is tagged v1.30.4-k3s1, because a tag cannot contain a plus sign.
apiVersion: operations.kubeedge.io/v1alpha2
kind: NodeUpgradeJob
metadata:
  name: k3s-agents
spec:
  version: v1.30.4+k3s1
  nodeNames: [edge-1]
  image: registry.example.org/k3s/installation-package
