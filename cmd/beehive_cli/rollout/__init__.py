"""`beehive rollout`, which creates, shows and changes NodeRollouts."""
