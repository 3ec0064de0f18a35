# The targets that were found on this host. `beehive keadm targets --detect` and the installer write this file.
# upgrader.targets in the agent's settings outranks it.
upgrader:
  targets:
    beehive: {}
    edgecore: {}
    kubelet:
      allow:
      - registry.example/kubelet
