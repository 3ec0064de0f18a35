"""Runs other programs, either confined or with the rights of a root shell, and ends them."""
