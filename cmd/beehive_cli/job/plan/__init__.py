"""`beehive job plan`, which previews a job with the controller's own rules."""
