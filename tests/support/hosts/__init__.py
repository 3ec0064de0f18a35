"""Test hosts: Debian containers that boot systemd from their own ext4 image and support simulated power loss."""
