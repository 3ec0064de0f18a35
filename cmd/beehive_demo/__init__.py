"""The demo: a small local cluster, edge hosts that run as processes, and the scenarios that use them.

`command.py` has the options of `beehive demo`.
"""
