"""What a host has to say about an attempt besides its result, such as the files that it has replaced.

`codes` defines the remarks, and `fitting` shortens them. `status` reads them from a job. `text` writes them
into a result's message, and finds them there.
"""
