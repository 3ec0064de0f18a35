"""What a host has to say about an attempt besides its result, such as the files that it has replaced.

`codes` defines the remarks, and `fitting` shortens them. `status` reads them from a job. `text` is the one adapter
to the releases up to 0.7.0, which know remarks only as parts of a message.
"""
