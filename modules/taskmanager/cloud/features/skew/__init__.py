"""Apply Kubernetes' version skew policy."""
