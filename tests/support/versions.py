"""The versions of the other programs that the tests run with."""

import os

KUBERNETES = "1.34.3"
"""The version of `make test`. It is the newest that conda-forge has, and later ones are compiled."""
OLDEST_KUBERNETES = "1.29.4"
NEWEST_KUBERNETES = KUBERNETES
"""The newest version that has been run. `beehive doctor` warns of later ones."""
ETCD = ("3.6.16", "3.7.5")
CONTAINERD = "2.4.3"
"""The version that runs beside the one of the distribution."""
HELM = ("3.19.0", "4.2.0")
PYTHON = ("3.11", "3.14")
VIRTUAL_MACHINE = "trixie"

API_SERVER = os.environ.get("TESTS_KUBERNETES") or KUBERNETES
"""The version of the API servers in this run."""
ETCD_SERVER = os.environ.get("TESTS_ETCD") or ETCD[0]


def numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))
