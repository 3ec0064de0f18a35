# Upgrades every K3s agent from Rancher's own image; upgrade the servers first, with `target: k3s`. The nodes need no
# edge label. The image is tagged v1.30.4-k3s1, because a tag cannot contain a plus sign.
apiVersion: operations.kubeedge.io/v1alpha2
kind: NodeUpgradeJob
metadata:
  name: k3s-agents
spec:
  target: k3s-agent
  version: v1.30.4+k3s1
  image: docker.io/rancher/k3s-upgrade
  labelSelector:
    matchExpressions:
      - { key: node-role.kubernetes.io/control-plane, operator: DoesNotExist }
