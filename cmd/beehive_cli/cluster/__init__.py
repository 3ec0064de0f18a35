"""What the commands that talk to a cluster share: their options, the connection and the requests."""
