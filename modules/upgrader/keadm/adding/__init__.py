"""Implements `keadm targets --add`, which makes a running service a target."""
