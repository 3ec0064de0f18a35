"""Beehive's modules, one package each. They communicate only through the messages in `beehive.messages`."""
