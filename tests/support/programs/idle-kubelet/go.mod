module beehive.example/tests/support/programs/idle-kubelet

go 1.24
