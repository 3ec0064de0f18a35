"""Judge a host that has had a change: whether it has run long enough, and whose fault a failure is."""
