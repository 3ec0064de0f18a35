"""Access to the host: its paths, files, services and binaries, and the lock that serialises upgrades."""
