"""The logic of the operator commands: an API client, job previews, tables and the live view.

From a bus module it may import the settings, and what that module lists in `OFFERED_PARTS`.
"""
