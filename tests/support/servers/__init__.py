"""Real servers for the tests. They are built once per machine, listen on loopback, and are stopped by process handle.

``build`` provides the programs and ``processes`` runs them. ``etcd``, ``apiserver`` and ``registry`` wrap the servers.
``images`` builds images, ``standins`` builds the programs in them, and ``leftovers`` finds what a session left behind.
Tests use these modules through the fixtures in ``tests/integration/conftest.py``.
"""
