"""A failed download says what the registry said, or for how long it was silent."""

import asyncio
import json

import pytest

from beehive.errors import BeehiveError
from modules.clients.images import Access, RegistrySource, resolve
from modules.clients.oci.credentials import Credentials
from tests.support.upgrader.fake_registry import FakeRegistry, FakeResponse
from tests.support.upgrader.image_builder import request

TEXT = {"Content-Type": "text/plain; charset=utf-8"}


def errors(code, message, **more):
    return json.dumps({"errors": [{"code": code, "message": message, **more}]}).encode()


async def failure(tmp_path, change, read_timeout=30.0):
    (tmp_path / "index.json").write_text('{"manifests": []}')
    async with FakeRegistry(tmp_path).running() as registry:
        registry.change = change
        source = RegistrySource(
            host=registry.address, plain_http=True, login=Credentials(username="bee", password="hive")
        )
        with pytest.raises(BeehiveError) as caught:
            await resolve(request(), [source], access=Access(attempts=1, read_timeout=read_timeout))
    return caught.value.reason.removeprefix(f"Registry {registry.address} ")


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (FakeResponse(412, {}, errors("PROJECTPOLICYVIOLATION", "The image has 3 critical vulnerabilities.")),
         "returned HTTP 412: The image has 3 critical vulnerabilities."),
        (FakeResponse(429, {}, errors("TOOMANYREQUESTS", "", detail="100 pulls in 6 hours")),
         "is temporarily unavailable (HTTP 429: TOOMANYREQUESTS: 100 pulls in 6 hours)."),
        (FakeResponse(403, TEXT, b"quarantined\n\x1b[31m"),
         "denied the pull (HTTP 403: quarantined [31m); check its login in upgrader.images.authFile."),
        (FakeResponse(404, {}, errors("NOT_FOUND", "no project team")), "has no such image (no project team)."),
        (FakeResponse(404, {}, errors("MANIFEST_UNKNOWN", "manifest unknown")), "has no such image."),
        (FakeResponse(400, {"Content-Type": "text/html"}, b"<html>"), "returned HTTP 400."),
        (FakeResponse(400, TEXT, b"x" * 100_000), "returned HTTP 400."),
        (FakeResponse(400, TEXT, b"cut short", cut_after=3), "returned HTTP 400."),
    ],
)  # fmt: skip
async def test_explanation_is_kept(tmp_path, answer, expected):
    assert await failure(tmp_path, lambda _asked, _answer: answer) == expected


async def test_explanation_never_repeats_a_login(tmp_path):
    def echo(asked, _):
        response_body = f"{asked.headers.get('authorization')} means hive".encode()
        return FakeResponse(401, TEXT | {"WWW-Authenticate": "Basic"}, response_body)

    assert "(HTTP 401: Basic *** means ***)" in await failure(tmp_path, echo)


async def test_timeout_says_how_long_it_waited(tmp_path):
    silent = FakeResponse(200, {}, b"{}", wait_for=asyncio.Event())
    assert (
        await failure(tmp_path, lambda _asked, _answer: silent, 0.25)
        == "cannot be reached: it sent nothing within 0.25 s."
    )
    silent.wait_for.set()
