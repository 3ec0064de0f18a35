"""The Kubernetes client that the informer, the operator's commands and the fleet page share.

`connection.py` and `client.py` perform the I/O, and `reflector.py` keeps a cache in step with the API server. The pure
logic is in `watch.py` (when to list, watch and back off), `cache.py` (which updates are changes) and `responses.py`
(what an HTTP response means).
"""
