"""Beehive's modules, one package each. They communicate only through the messages in `beehive.messages`.

`registry.py` lists them, `clients/` has the libraries that they share, and `rules/` the decisions.
"""
