"""Tell the Nodes, the job controller, other observers and people what has been decided."""
