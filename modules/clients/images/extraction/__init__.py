"""Get files out of untrusted layers, check them, and install them."""
