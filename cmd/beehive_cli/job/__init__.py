"""`beehive job`, which creates, shows and changes jobs of every kind."""
