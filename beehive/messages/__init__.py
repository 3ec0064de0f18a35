"""The message types that modules exchange on the bus, with one file per topic. They hold data and no behaviour.

The docstring of each message says which module sends it, when, and what happens if it is lost.
"""
