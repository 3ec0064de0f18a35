"""The kinds of change, one in each folder."""
