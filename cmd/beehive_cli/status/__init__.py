"""`beehive status`, and the state of the fleet that the doctor and the page show too."""
