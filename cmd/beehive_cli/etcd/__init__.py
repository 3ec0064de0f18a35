"""`beehive etcd`, which shows the members and asks their observers for changes."""
