"""Installs a target as the deb or rpm packages that own it.

apt or dnf resolves and downloads while the service runs. dpkg or rpm then installs exactly those files, so that neither
the installation nor its rollback needs a network.
"""
