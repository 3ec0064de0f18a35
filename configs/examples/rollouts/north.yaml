# Upgrades one canary, watches it for ten minutes, waits for an approval, and then upgrades the rest of the region.
apiVersion: beehive.kubeedge.io/v1alpha1
kind: NodeRollout
metadata:
  name: north
spec:
  selector: {matchLabels: {region: north}}
  template:
    version: v1.23.0
    image: registry.example/kubeedge/installation-package
    concurrency: 50
    failureTolerate: "2%"
  stages:
  - {name: canary, selector: {matchLabels: {canary: "true"}}, soakSeconds: 600, approval: Manual}
  - {name: rest}
  onFailure: Halt
