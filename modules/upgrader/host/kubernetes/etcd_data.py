"""Reads the cluster version from the database of an etcd member, which may be running or may have crashed.

The file is a bbolt B+tree. etcd refuses to start on it if that version is newer than its own.
"""

import contextlib
import os
import struct
from pathlib import Path

_PAGE = struct.Struct("<8xHHI")  # flags, number of elements, further pages
_META = struct.Struct("<16xI4xI4xQ24xQ")  # magic number, page size, root page, transaction
_BRANCH = struct.Struct("<IIQ")  # offset, key size, child page
_LEAF = struct.Struct("<4xIII")  # offset, key size, value size
_BUCKET = struct.Struct("<Q8x")  # root page, or 0 if the page follows
_MAGIC = 0xED0CDAED
_IS_BRANCH = 1
_MAX_DEPTH = 16
_MAX_BYTES = 1 << 20
_TRIES = 3


def cluster_version(member: Path) -> tuple[int, int] | None:
    """Return the major and minor version in a member's directory, or None if it shows none."""
    for _ in range(_TRIES):  # A running member may reuse a page between two reads.
        with contextlib.suppress(OSError, ValueError, OverflowError, struct.error):
            with (member / "snap/db").open("rb") as file:
                major, minor, _patch = _Database(file.fileno()).get(b"cluster", b"clusterVersion").split(b".")
            return int(major), int(minor)
    return None


class _Database:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        first = _META.unpack(os.pread(descriptor, _META.size, 0))
        second = _META.unpack(os.pread(descriptor, _META.size, first[1]))
        # bbolt has two meta pages. The valid one with the higher transaction number is current.
        _, self._size, self._root, _ = max(
            (meta for meta in (first, second) if meta[0] == _MAGIC), key=lambda meta: meta[3]
        )

    def get(self, bucket: bytes, key: bytes) -> bytes:
        bucket_data = self._find(self._page(self._root), bucket)
        (root,) = _BUCKET.unpack_from(bucket_data)
        return self._find(self._page(root) if root else bucket_data[_BUCKET.size :], key)

    def _page(self, number: int) -> bytes:
        further = _PAGE.unpack(os.pread(self._descriptor, _PAGE.size, number * self._size))[2]
        return os.pread(self._descriptor, min((1 + further) * self._size, _MAX_BYTES), number * self._size)

    def _find(self, page: bytes, key: bytes) -> bytes:
        """Return the key's value in the tree that begins with this page, or nothing."""
        for _ in range(_MAX_DEPTH):
            flags, count, _further = _PAGE.unpack_from(page)
            element = _BRANCH if flags & _IS_BRANCH else _LEAF
            child = 0
            for at in range(_PAGE.size, _PAGE.size + count * element.size, element.size):
                # `number` is the child page in a branch, and the size of the value in a leaf.
                offset, length, number = element.unpack_from(page, at)
                end = at + offset + length
                if element is _BRANCH and page[at + offset : end] <= key:
                    child = number
                elif page[at + offset : end] == key:
                    return page[end : end + number]
            if not child:
                break
            page = self._page(child)
        return b""
