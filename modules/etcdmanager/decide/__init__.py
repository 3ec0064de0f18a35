"""Decide from a snapshot what state each member is in, which may go down, and what to change."""
