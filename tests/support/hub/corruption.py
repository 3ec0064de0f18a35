"""Hypothesis strategies that corrupt recorded JSON."""

from hypothesis import strategies as st

PIECES = st.binary(max_size=6) | st.sampled_from(
    [b'"', b"{", b"}", b"null", b"[" * 2000, b"1e999", b"\\ud800", b"-1", b"edge-b", b"/", b"\xff", b"\\u0000", b'"":']
)
FAULTS = st.lists(st.tuples(st.integers(0, 2000), st.integers(0, 30), PIECES), max_size=5)


def corrupted(data: bytes, faults: list[tuple[int, int, bytes]]) -> bytes:
    """Return the data with each (offset, length, piece) replacement applied."""
    for at, length, piece in faults:
        data = data[: at % (len(data) + 1)] + piece + data[at % (len(data) + 1) + length :]
    return data
