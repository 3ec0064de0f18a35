"""Check that a Node is healthy after its host has reported success, and have the host roll back if it is not."""
