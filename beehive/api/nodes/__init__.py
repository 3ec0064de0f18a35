"""The Node, and the records about its host that Beehive keeps on it."""
