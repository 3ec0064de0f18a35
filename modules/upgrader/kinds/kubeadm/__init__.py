"""Upgrades a node of a kubeadm cluster: its checks, its backups, and the run of `kubeadm upgrade`."""
