"""The values that fields hold as text, such as versions, ranges and tolerances, and their limits."""
