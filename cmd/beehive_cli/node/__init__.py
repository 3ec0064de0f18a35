"""`beehive node`, which shows the fleet's inventory."""
