"""A strict streaming reader for untrusted tar archives in ustar, GNU and PAX format.

The standard library's reader retains every member, loads headers of any length into memory, and treats a corrupt header
as the end of the archive. This reader holds one member at a time and limits header sizes. It rejects ambiguous
archives, so a file cannot mean one thing to Beehive and another to a container runtime.
"""

import stat
from collections.abc import Callable, Iterator
from typing import Final, Literal

import msgspec

from beehive.errors import RejectedError

Read = Callable[[int], bytes]
"""A function that returns up to n bytes, and empty bytes only at the end of the stream."""
Kind = Literal["file", "directory", "symlink", "link", "sparse", "special"]

BLOCK: Final = 512
_ZERO: Final = bytes(BLOCK)
_CHUNK: Final = 256 * 1024
_MAX_HEADER: Final = 1024 * 1024
_KINDS: Final[dict[bytes, Kind]] = {
    b"0": "file",
    b"\0": "file",
    b"7": "file",
    b"1": "link",
    b"2": "symlink",
    b"3": "special",
    b"4": "special",
    b"5": "directory",
    b"6": "special",
    b"S": "sparse",
}
_WITHOUT_DATA: Final = (b"1", b"2", b"3", b"4", b"5", b"6")
_PAX: Final = b"x"
_GLOBAL_PAX: Final = b"g"
_LONG_NAME: Final = b"L"
_LONG_LINK: Final = b"K"
_EXTENSIONS: Final = (_PAX, _GLOBAL_PAX, _LONG_NAME, _LONG_LINK)
"""The types of the headers that extend the next member."""
_OLD_FILE: Final = b"\0"
"""The type of a file before ustar, when a name that ends in a slash marked a directory."""
_GNU_SPARSE: Final = b"S"

# The fields of a header block.
_NAME: Final = slice(0, 100)
_MODE: Final = slice(100, 108)
_SIZE: Final = slice(124, 136)
_CHECKSUM: Final = slice(148, 156)
_TYPE: Final = slice(156, 157)
_LINK_NAME: Final = slice(157, 257)
_MAGIC: Final = slice(257, 263)
_PREFIX: Final = slice(345, 500)
_STAR_PREFIX: Final = slice(345, 476)
_STAR_TRAILER: Final = slice(508, 512)
_SPARSE_MAP_CONTINUES: Final = slice(482, 483)
_SPARSE_BLOCK_CONTINUES: Final = slice(504, 505)
"""The same flag in each further block of a sparse file's map."""


class Member(msgspec.Struct, frozen=True):
    """One entry of a tar stream. Its names are not normalised."""

    name: str
    kind: Kind
    target: str
    """The target of a hard link or symlink."""
    size: int
    """The number of data bytes that follow in the stream."""
    executable: bool = False
    """Whether the owner's execute bit is set."""
    unreadable_for: int = 0
    """A mask with 0o070 set if the group may not read the entry, and 0o007 set if other users may not."""
    offset: int = 0
    """Where its data begins in the stream."""


class _Extras(msgspec.Struct):
    """The values from the PAX and GNU extension headers that precede a member."""

    pax: dict[str, str] = {}
    name: str | None = None
    target: str | None = None


class TarReader:
    """A single-pass tar reader. Iterate to get the members, and call `read` for the data of the current one."""

    def __init__(self, read: Read) -> None:
        self._source = read
        self._left = 0
        """The data bytes of the current member that have not been read yet."""
        self._padding = 0
        """The bytes that follow that data and fill its last block."""
        self._position = 0

    def __iter__(self) -> Iterator[Member]:
        while (block := self._next_header()) is not None:
            extras = _Extras()
            while (flag := block[_TYPE]) in _EXTENSIONS:
                self._take_extra(flag, self._whole_data(block), extras)
                following = self._next_header()
                if following is None:
                    raise RejectedError("A layer of the image ends in the middle of an entry.")
                block = following
            yield self._member(block, extras)

    def read(self, count: int = _CHUNK) -> bytes:
        """Return up to `count` bytes of the current member, or empty bytes at its end."""
        data = self._source(min(count, self._left)) if self._left else b""
        if self._left and not data:
            raise RejectedError("A layer of the image is truncated.")
        self._left -= len(data)
        self._position += len(data)
        return data

    def skip_to(self, offset: int, size: int) -> None:
        """Go forward to the data of a member that an earlier pass has found, without parsing the headers again."""
        self._left = offset - self._position
        while self._left:
            self.read()
        self._begin(size)

    def _member(self, block: bytes, extras: _Extras) -> Member:
        """Return the member that a header and its extensions describe, and prepare to read its data."""
        flag = block[_TYPE]
        kind = _KINDS.get(flag, "special")
        name = extras.name or extras.pax.get("GNU.sparse.name") or extras.pax.get("path") or _name(block)
        if flag == _OLD_FILE and name.endswith("/"):
            kind = "directory"
        if kind == "file" and extras.pax and any(key.startswith("GNU.sparse.") for key in extras.pax):
            kind = "sparse"
        has_data = flag not in _WITHOUT_DATA and kind != "directory"
        size = _size(block, extras.pax) if has_data else 0
        if flag == _GNU_SPARSE:
            self._skip_sparse_map(block)
        self._begin(size)
        target = ""
        if kind in ("link", "symlink"):
            target = extras.target or extras.pax.get("linkpath") or _text(block[_LINK_NAME])
        mode = _number(block[_MODE])
        unreadable_for = 0
        if not mode & stat.S_IRGRP:
            unreadable_for |= stat.S_IRWXG
        if not mode & stat.S_IROTH:
            unreadable_for |= stat.S_IRWXO
        is_executable = bool(mode & stat.S_IXUSR)
        return Member(name, kind, target, size, is_executable, unreadable_for, self._position)

    def _begin(self, size: int) -> None:
        self._left = size
        self._padding = -size % BLOCK

    def _next_header(self) -> bytes | None:
        """Skip the rest of the current member, and return the next header block, or None at the end of the archive."""
        while self._left:
            self.read()
        self._exactly(self._padding)
        self._begin(0)
        block = self._exactly(BLOCK, may_end=True)
        if not block:
            return None
        if block == _ZERO:
            second = self._exactly(BLOCK, may_end=True)
            if second not in (b"", _ZERO):
                raise RejectedError("A layer of the image has data after its end marker.")
            return None
        _check_sum(block)
        return block

    def _exactly(self, count: int, *, may_end: bool = False) -> bytes:
        """Read exactly `count` bytes. With `may_end`, the stream may instead end before the first of them."""
        self._position += count
        first = self._source(count) if count else b""
        if len(first) == count:
            return first
        if not first:
            if may_end:
                return b""
            raise RejectedError("A layer of the image is truncated.")
        pieces = [first]
        left = count - len(first)
        while left:
            piece = self._source(left)
            if not piece:
                raise RejectedError("A layer of the image is truncated.")
            pieces.append(piece)
            left -= len(piece)
        return b"".join(pieces)

    def _whole_data(self, block: bytes) -> bytes:
        size = _number(block[_SIZE])
        if size > _MAX_HEADER:
            raise RejectedError(f"A layer of the image has a header of {size:,} bytes.")
        self._begin(size)
        pieces = []
        while piece := self.read():
            pieces.append(piece)
        return b"".join(pieces)

    def _take_extra(self, flag: bytes, data: bytes, extras: _Extras) -> None:
        """Add the data of an extension header to `extras`. Raises RejectedError if the entry becomes ambiguous."""
        if flag == _GLOBAL_PAX:  # Its other records, such as comments, are ignored.
            if {"path", "linkpath", "size"} & _records(data).keys():
                raise RejectedError("A layer of the image gives all its entries one name or size.")
        elif flag == _PAX:
            records = _records(data)
            if extras.pax:
                raise RejectedError("A layer of the image has two headers for one entry.")
            extras.pax = records
        elif flag == _LONG_NAME:
            extras.name = _once(extras.name, data)
        else:
            extras.target = _once(extras.target, data)
        has_two_names = extras.name and "path" in extras.pax
        has_two_targets = extras.target and "linkpath" in extras.pax
        if has_two_names or has_two_targets:
            raise RejectedError("A layer of the image has two names for one entry.")

    def _skip_sparse_map(self, block: bytes) -> None:
        continues = block[_SPARSE_MAP_CONTINUES]
        while continues not in (b"\0", b"0"):
            continues = self._exactly(BLOCK)[_SPARSE_BLOCK_CONTINUES]


def _once(before: str | None, data: bytes) -> str:
    """Return the text of a GNU long name. Raises RejectedError if the member already has one."""
    if before is not None:
        raise RejectedError("A layer of the image has two names for one entry.")
    return _text(data)


def _name(block: bytes) -> str:
    """Return the name in a header block. ustar splits a long one into a prefix and the rest."""
    name = _text(block[_NAME])
    if block[_MAGIC] != b"ustar\0":  # GNU tar stores timestamps where ustar stores the prefix.
        return name
    is_star = block[_STAR_TRAILER] == b"tar\0"  # The program star ends the prefix early, to store timestamps there.
    prefix = _text(block[_STAR_PREFIX] if is_star else block[_PREFIX])
    return f"{prefix}/{name}" if prefix else name


def _size(block: bytes, pax: dict[str, str]) -> int:
    size = pax.get("size")
    if size is None:
        return _number(block[_SIZE])
    if not (size.isascii() and size.isdigit()) or len(size) > 19:
        raise RejectedError("A layer of the image has an entry of impossible size.")
    return int(size)


def _number(field: bytes) -> int:
    """Parse a numeric header field. It is octal text, or GNU's base-256 form if the top bit is set."""
    if field[0] & 0x80:
        value = int.from_bytes(bytes([field[0] & 0x7F]) + field[1:], "big")
        is_negative = field[0] & 0x40
        if is_negative or value >= 1 << 63:
            raise RejectedError("A layer of the image has an entry of impossible size.")
        return value
    digits = field.strip(b" \0")
    if digits.strip(b"01234567"):
        raise RejectedError("A layer of the image has an invalid number in a header.")
    return int(digits or b"0", 8)


def _text(field: bytes) -> str:
    return field.partition(b"\0")[0].decode("utf-8", "surrogateescape")


def _check_sum(block: bytes) -> None:
    """Raise RejectedError unless the header's checksum is the sum of its bytes, with spaces in the checksum's place."""
    stated = _number(block[_CHECKSUM])
    rest = block[: _CHECKSUM.start] + b" " * 8 + block[_CHECKSUM.stop :]
    if stated == sum(rest.translate(None, b"\0")):  # Most bytes are zeros, and leaving them out is quicker.
        return
    signed = sum(byte - 256 if byte > 127 else byte for byte in rest)  # Some old writers sum signed bytes.
    if stated != signed:
        raise RejectedError("A layer of the image has a corrupt header, or is not a tar archive.")


def _records(data: bytes) -> dict[str, str]:
    """Parse PAX records of the form `length key=value\\n`. An empty value deletes the key."""
    records: dict[str, str] = {}
    start = 0
    while start < len(data):
        digits, space, _ = data[start : start + 20].partition(b" ")
        length = int(digits) if digits.isdigit() else 0  # It counts the whole record, including its own digits.
        end = start + length
        key_start = start + len(digits) + 1
        key, equals, value = data[key_start : end - 1].partition(b"=")
        ends_in_newline = data[end - 1 : end] == b"\n"
        if not (space and key and equals and ends_in_newline):
            raise RejectedError("A layer of the image has a corrupt extended header.")
        records[_pax_text(key)] = _pax_text(value)
        start = end
    return {key: value for key, value in records.items() if value}


def _pax_text(value: bytes) -> str:
    return value.decode("utf-8", "surrogateescape")
