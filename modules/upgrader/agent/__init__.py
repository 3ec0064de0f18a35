"""What runs in the agent: the steps of a job, prefetching, the inventory and the status."""
