"""The commands that show what this program is, such as `beehive config` and `beehive version`."""
