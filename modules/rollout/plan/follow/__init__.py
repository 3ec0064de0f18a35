"""Choose the version of a rollout that follows releases, or that has versions which no node may skip."""
