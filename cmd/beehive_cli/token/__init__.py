"""`beehive token`, which manages the tokens with which hosts join."""
