"""Cordon a node while it is in progress, and record its history on the Node."""
