"""A whole Kubernetes cluster on one machine, with booted hosts as nodes and no route out. It needs root."""
