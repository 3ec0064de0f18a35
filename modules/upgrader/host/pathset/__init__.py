"""Saves a set of paths of any type, and restores it. It knows nothing of targets, versions or attempts.

A saved set is a list of entries, with a copy of each regular file. Types, links, owners and attributes are in the list
alone, so the file system that holds the copies need not support them.
"""
