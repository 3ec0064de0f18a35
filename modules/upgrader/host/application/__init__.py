"""An application that is a directory, and that may hold its own settings and data: the target's `directory`.

The directory itself stays in its place, and so do the paths in it that the target names. `survey.py` works out which
other entries a release replaces, `replacement.py` replaces them, and `release_list.py` remembers what a release has
brought. The target's `executable` is replaced like any other program.
"""
