"""Wait for the workloads before each node: `spec.waitFor` and `spec.pauseSeconds`."""
