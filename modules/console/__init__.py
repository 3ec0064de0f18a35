"""The logic of the operator commands: an API client, job previews, tables and the live view.

This package is not on the bus, and no module imports it. It may import the modules' pure logic and types, but never
their I/O layers.
"""
