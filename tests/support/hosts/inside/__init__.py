"""Code that runs inside a test host, using the Python and source tree that are bind-mounted into it."""
