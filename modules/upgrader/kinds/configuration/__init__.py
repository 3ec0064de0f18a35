"""Edits a target's YAML configuration for a ConfigUpdateJob. Only `location.py` reads from the host."""
