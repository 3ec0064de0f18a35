"""Installs a target as the deb or rpm packages that own it.

apt or dnf resolves and downloads while the service runs. Exactly those files are then installed, so that neither the
installation nor its rollback needs a network.
"""
