"""`beehive edge doctor`: the checks of a host, which need no running agent."""
