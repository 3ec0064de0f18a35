"""What each node runs, which rollout and stage it belongs to, and which state it therefore has."""
