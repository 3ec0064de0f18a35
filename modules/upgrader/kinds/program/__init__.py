"""Replaces a target's program as a file or a directory."""
