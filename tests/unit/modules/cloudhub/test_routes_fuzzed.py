"""Every request to the HTTPS routes gets a response other than 500. The application is called without sockets."""

import asyncio
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.hub.certificates import csr
from tests.support.hub.corruption import FAULTS, corrupted
from tests.support.hub.routes import NAME, VERDICT, answer

TEXTS = st.text(max_size=20)
BYTES = st.binary(max_size=80) | st.sampled_from([b"", b"{", b"[" * 20_000, csr(), csr()[:-3]])
POSTED = st.tuples(st.sampled_from([VERDICT, b'{"NodeName":"edge-a","Event":"Upgrade","Action":"Success"}']), FAULTS)
BODIES = BYTES | POSTED.map(lambda both: corrupted(*both))
NAMES = st.sampled_from([b"authorization", b"nodename", b"content-length", b"transfer-encoding", b"x"])
VALUES = st.binary(max_size=30) | st.sampled_from([b"Bearer x.y.z", b"edge-a", b"-1", b"9" * 30, b"a" * 20_000])
HEADERS = st.lists(st.tuples(NAMES, VALUES), max_size=5)
TASK = "/task/upgrade/name/j/node/edge-a/status"
PATHS = (
    st.sampled_from(["/ca.crt", "/edge.crt", "/node/edge-a", "/nodeupgrade", TASK, "/"])
    | st.text(max_size=60).map("/".__add__)
    | TEXTS.map(lambda text: f"/task/{text}/name/{text}/node/{text}/status")
)
REQUESTS = st.sampled_from([("GET", "/edge.crt"), ("POST", "/nodeupgrade"), ("POST", TASK)]) | st.tuples(
    st.sampled_from(["GET", "POST", "HEAD", "PUT", "BREW"]), PATHS
)
CERTIFICATES: Any = st.sampled_from([
    None, {}, {"subject": ()},
    {"subject": (NAME, (("organizationName", "system:nodes"),)), "notBefore": "Jan  1 00:00:00 2026 GMT",
     "notAfter": "Jan  1 00:00:00 2036 GMT"},
])  # fmt: skip


@settings(max_examples=150)
@given(REQUESTS, HEADERS, BODIES, CERTIFICATES)
def test_no_request_causes_a_500(
    app: Any, request_line: tuple[str, str], headers: list[tuple[bytes, bytes]], body: bytes, certificate: Any
) -> None:
    method, path = request_line
    scope = {
        "type": "http", "asgi": {"version": "3.0"}, "http_version": "1.1", "method": method, "scheme": "https",
        "path": path, "raw_path": path.encode(), "query_string": b"", "headers": headers,
        "state": {"certificate": certificate},
        "client": ("127.0.0.1", 1), "server": ("127.0.0.1", 2), "root_path": "",
    }  # fmt: skip
    assert asyncio.run(answer(app, scope, body)) in (200, 307, 400, 401, 403, 404, 405, 413, 431)
