"""Ask the members for their state, and collect the responses in a snapshot."""
