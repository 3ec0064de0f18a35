"""A target's backups: what they cover, how they are written and read, and whether they can be restored."""
