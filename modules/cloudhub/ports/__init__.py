"""The websocket port and the HTTPS port, from an accepted socket to a node's connection or a request."""
