"""Unpacks the archives that the tests have built."""

import tarfile


def extract(archive, directory):
    """Extract an open tar archive, and keep its symlinks. Debian's Python 3.11.2 has no argument `filter`."""
    archive.extraction_filter = getattr(tarfile, "tar_filter", None)
    archive.extractall(directory)
