"""The Kubernetes components on a host: the kubelet, kubeadm, K3s, RKE2, etcd and the container runtime."""
