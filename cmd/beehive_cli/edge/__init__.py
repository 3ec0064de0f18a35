"""`beehive edge`: the commands of a host's administrator, and those that revoke a host's certificates."""
