"""Reboots the host for a NodeRebootJob."""
