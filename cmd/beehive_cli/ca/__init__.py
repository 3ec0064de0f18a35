"""`beehive ca`, which shows and replaces the hub's certificate authority."""
