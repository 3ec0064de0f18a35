"""The logic of `beehive rollout …`."""
