"""The operating system's packages and reboots."""
