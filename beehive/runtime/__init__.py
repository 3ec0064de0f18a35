"""Runs a process: it starts and supervises the modules, and serves the admin port."""
