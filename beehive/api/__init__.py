"""The Kubernetes object types that Beehive reads and writes, and pure helper functions for them.

The types declare only the fields that Beehive uses, so no other field is decoded. Nothing here uses the network.
"""
