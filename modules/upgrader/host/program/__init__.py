"""The target's installed program: how its version is read, and how it is copied and replaced."""
