"""Beehive's modules, one package each. They communicate only through the messages in `beehive.messages`.

`registry.py` lists them, and `clients/` has the libraries that they share.
"""

import beehive  # noqa: F401 - installs the aliases for the import paths of earlier releases
