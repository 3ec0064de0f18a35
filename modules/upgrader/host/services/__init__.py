"""The service managers, and what they say about the target's service."""
