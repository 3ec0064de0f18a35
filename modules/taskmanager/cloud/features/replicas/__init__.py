"""Keep a node on which Beehive itself can run."""
