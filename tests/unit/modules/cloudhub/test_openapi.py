"""`modules/cloudhub/openapi.json` lists every route, and every response that schemathesis can provoke."""

import gc
import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings

import modules.cloudhub
from tests.support.hub.certificates import csr
from tests.support.hub.routes import NAME, VERDICT, answer

DESCRIPTION: dict[str, Any] = json.loads(Path(modules.cloudhub.__file__).with_name("openapi.json").read_text())
CERTIFICATE = {
    "subject": (NAME, (("organizationName", "system:nodes"),)),
    "notBefore": "Jan  1 00:00:00 2026 GMT", "notAfter": "Jan  1 00:00:00 2036 GMT",
}  # fmt: skip
OPERATIONS = [(path, verb) for path, verbs in DESCRIPTION["paths"].items() for verb in verbs]
PLAIN: dict[str, tuple[dict[str, Any], int]] = {
    "/ca.crt": ({}, 200),
    "/edge.crt": ({"headers": {"NodeName": "edge-a", "Authorization": "Bearer x.y.z"}}, 400),
    "/node/{node}": ({"path_parameters": {"node": "edge-a"}}, 200),
    "/nodeupgrade": ({"body": json.loads(VERDICT), "media_type": "application/json"}, 200),
    "/task/{type}/name/{job}/node/{node}/status": (
        {"path_parameters": {"type": "upgrade", "job": "j", "node": "edge-a"}, "media_type": "application/json",
         "body": {"Event": "Upgrade", "Action": "Success"}}, 200,
    ),
    "/v2/": ({}, 404),
    **{
        f"/v2/{{name}}/{kind}/{{reference}}": ({"path_parameters": {"name": "kubelet", "reference": "v1"}}, 404)
        for kind in ("manifests", "referrers", "blobs")
    },
}  # fmt: skip
"""A meaningful request for each route and its status for a client with a certificate, since all generated requests
might be rejected. A GET has no body here, so `/edge.crt` gets no CSR. The mirror is off; its tests check each of its
responses against the same file.
"""


class Certified:
    """An ASGI wrapper that presents every request with this client certificate."""

    def __init__(self, app: Any, certificate: Any) -> None:
        self._app, self._certificate = app, certificate

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "http":
            scope["state"] = {"certificate": self._certificate}
        await self._app(scope, receive, send)


def test_openapi_lists_exactly_the_routes(app: Any) -> None:
    routes = {(route.path_format, verb.lower()) for route in app.routes for verb in route.methods - {"HEAD"}}
    assert routes == set(OPERATIONS)


@pytest.mark.parametrize("certificate", [None, CERTIFICATE], ids=["nobody", "edge-a"])
@pytest.mark.parametrize(("path", "verb"), OPERATIONS)
def test_only_documented_statuses_are_returned(app: Any, path: str, verb: str, certificate: Any) -> None:
    import schemathesis  # noqa: PLC0415 - slow to import, and `make check` skips this test

    description = schemathesis.openapi.from_dict(DESCRIPTION)
    description.app = Certified(app, certificate)
    operation = description[path][verb]
    described = {int(code) for code in DESCRIPTION["paths"][path][verb]["responses"]} - {500}
    seen: Counter[int] = Counter()

    @settings(max_examples=12, derandomize=True, deadline=None, suppress_health_check=list(HealthCheck), database=None)
    @given(operation.as_strategy() | operation.as_strategy(generation_mode=schemathesis.GenerationMode.NEGATIVE))
    def run(case: Any) -> None:
        status = case.call().status_code
        seen[status] += 1
        assert status in described | {405}, case

    parts, wanted = PLAIN[path]
    refused = certificate is None and verb != "get"
    assert operation.Case(**parts).call().status_code == (401 if refused else wanted)
    run()
    assert not refused or set(seen) == {401}


@pytest.mark.parametrize("path", ["/nodeupgrade", "/edge.crt"])
async def test_requests_with_unique_names_leak_no_memory(app: Any, path: str) -> None:
    request = csr()

    async def ask(numbers: range) -> int:
        for number in numbers:
            name = f"edge-{number}"
            verdict = json.dumps({"UpgradeID": name, "NodeName": name, "Status": "upgrade_success"}).encode()
            scope = {
                "type": "http", "asgi": {"version": "3.0"}, "http_version": "1.1", "scheme": "https", "path": path,
                "method": "GET" if path == "/edge.crt" else "POST", "raw_path": path.encode(), "query_string": b"",
                "headers": [(b"nodename", name.encode()), (b"authorization", b"Bearer x.y.z")], "root_path": "",
                "state": {"certificate": CERTIFICATE}, "client": ("127.0.0.1", 1), "server": ("127.0.0.1", 2),
            }  # fmt: skip
            assert await answer(app, scope, request if path == "/edge.crt" else verdict) in (401, 403)
        gc.collect()
        return len(gc.get_objects())

    before = await ask(range(50))
    assert await ask(range(50, 350)) - before < 100
