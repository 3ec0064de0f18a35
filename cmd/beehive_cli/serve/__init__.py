"""`beehive --mode cloud|hub|edge`, and the loading of the settings."""
