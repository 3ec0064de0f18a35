"""The demo: a small local cluster, edge hosts that run as processes, and the scenarios that use them.

This package is not on the bus, and no module imports it.
"""
