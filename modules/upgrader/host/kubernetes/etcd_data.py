"""Reads the cluster version from the database of an etcd member, which may be running or may have crashed.

The file is a bbolt B+tree. etcd refuses to start on it if that version is newer than its own.
"""

import contextlib
import os
import struct
from pathlib import Path
from typing import NamedTuple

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


class _Meta(NamedTuple):
    """The fields that `_META` reads from a meta page."""

    magic: int
    page_size: int
    root_page: int
    transaction: int


class _Database:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        # bbolt has two meta pages. The valid one with the higher transaction number is current.
        first = self._read_meta(0)
        second = self._read_meta(first.page_size)
        valid = (meta for meta in (first, second) if meta.magic == _MAGIC)
        current = max(valid, key=lambda meta: meta.transaction)
        self._size = current.page_size
        self._root = current.root_page

    def _read_meta(self, offset: int) -> _Meta:
        return _Meta(*_META.unpack(os.pread(self._descriptor, _META.size, offset)))

    def get(self, bucket: bytes, key: bytes) -> bytes:
        bucket_data = self._find(self._page(self._root), bucket)
        (root,) = _BUCKET.unpack_from(bucket_data)
        page = self._page(root) if root else bucket_data[_BUCKET.size :]  # A small bucket is stored inline.
        return self._find(page, key)

    def _page(self, number: int) -> bytes:
        """Return a page together with the further pages into which it overflows."""
        offset = number * self._size
        _flags, _count, further = _PAGE.unpack(os.pread(self._descriptor, _PAGE.size, offset))
        return os.pread(self._descriptor, min((1 + further) * self._size, _MAX_BYTES), offset)

    def _find(self, page: bytes, key: bytes) -> bytes:
        """Return the key's value in the tree that begins with this page, or no bytes if it has none."""
        for _ in range(_MAX_DEPTH):
            flags, count, _further = _PAGE.unpack_from(page)
            if not flags & _IS_BRANCH:
                return _value_in_leaf(page, count, key)
            child = _child_in_branch(page, count, key)
            if not child:
                break
            page = self._page(child)
        return b""


def _child_in_branch(page: bytes, count: int, key: bytes) -> int:
    """Return the page of the last element whose key is not after the wanted one, or 0 if there is none."""
    child = 0
    for index in range(count):
        position = _PAGE.size + index * _BRANCH.size
        offset, key_size, child_page = _BRANCH.unpack_from(page, position)
        key_start = position + offset
        if page[key_start : key_start + key_size] <= key:
            child = child_page
    return child


def _value_in_leaf(page: bytes, count: int, key: bytes) -> bytes:
    for index in range(count):
        position = _PAGE.size + index * _LEAF.size
        offset, key_size, value_size = _LEAF.unpack_from(page, position)
        key_start = position + offset
        value_start = key_start + key_size
        if page[key_start:value_start] == key:
            return page[value_start : value_start + value_size]
    return b""
