"""Compatibility with the released commit. `golden/` was written by that commit's code; see `generate.py`."""
