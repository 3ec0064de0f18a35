# A careful regional rollout: a few nodes at a time, pinned digests, host checks, confirmation and an early stop.
apiVersion: operations.kubeedge.io/v1alpha2
kind: NodeUpgradeJob
metadata:
  name: careful
spec:
  version: v1.23.0
  labelSelector:
    matchLabels:
      region: north
    matchExpressions:
      - {key: tier, operator: NotIn, values: [critical]}
  image: registry.example.org/kubeedge/installation-package
  imageDigestGatter:
    amd64: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    arm64: sha256:fedcba9876543210fedcba9876543210fedcba9876543210fedcba9876543210
  timeoutSeconds: 600
  concurrency: 5
  failureTolerate: 5%
  checkItems: [cpu, mem, disk]
  requireConfirmation: true
  onOffline: Wait
