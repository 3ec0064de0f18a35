"""The checks that precede a change, and the probes that follow it."""
