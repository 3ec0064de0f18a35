"""Upgrades of clusters that the real kubeadm has made, with Beehive running inside them."""
