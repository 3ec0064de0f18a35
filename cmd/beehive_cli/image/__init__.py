"""`beehive image`, which publishes a release as an image, and computes deltas."""
