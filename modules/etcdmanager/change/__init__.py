"""Promote and remove members."""
