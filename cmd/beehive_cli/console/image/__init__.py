"""The logic of `beehive image`."""
