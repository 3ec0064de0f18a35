"""The hub as an image mirror: the read side of the OCI distribution API, for the images of a node's own jobs.

* `api` handles the requests. `service` decides, with `permissions` and `image`, what a node may have.
* `sources` reads from a registry or a layout, `cache` keeps a registry's blobs on disk, and `blob` is one such file.
* `transfer` sends a blob within the bandwidth limit, and `connections` limits the connections that do so.
* `shared_calls` makes one call for all nodes that need the same thing.
"""
