"""Protect etcd's quorum."""
