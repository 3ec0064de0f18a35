"""Evict a node's Pods before it starts."""
