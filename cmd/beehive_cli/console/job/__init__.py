"""The logic of the `beehive job` commands."""
