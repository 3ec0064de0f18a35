"""What the kinds that install a version share: checks, plans, backups, pruning and KubeEdge's report file."""
