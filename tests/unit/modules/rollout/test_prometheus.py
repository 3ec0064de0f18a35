"""Queries against a local server that answers as a proxy or a broken Prometheus might, and the settings."""

import asyncio
import contextlib
import json
import ssl

import pytest
import trustme

from beehive.errors import ConfigError, UnavailableError
from modules.rollout.config import Config, Prometheus, checked
from modules.rollout.prometheus import interpret, query

EMPTY = {"status": "success", "data": {"resultType": "vector", "result": []}}
REMARK = 'PromQL info: metric might not be a counter, name does not end in _total/_sum/_count/_bucket: "errors"'


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [
        (200, b"", "not from Prometheus"),
        (200, b"<html>Sign in</html>", "not from Prometheus"),
        (200, b"{}", "not from Prometheus"),
        (302, b"", "HTTP status 302"),
        (200, b'{"status": "success"}', "refused"),
        (503, json.dumps(EMPTY).encode(), "HTTP status 503"),
        (200, json.dumps(EMPTY | {"warnings": ["a store is down"]}).encode(), "may be incomplete: a store is down"),
        (200, json.dumps(EMPTY | {"warnings": [REMARK, "no store"]}).encode(), "may be incomplete: no store"),
        (200, json.dumps(EMPTY | {"warnings": ["PromQL warning: bad le"]}).encode(), "cannot evaluate some series"),
        (200, json.dumps(EMPTY | {"isPartial": True}).encode(), "marks it as partial"),
        (401, b"no org id", r"did not accept the login \(HTTP status 401\).*headersFile"),
        (403, b"<html>", r"denied the query \(HTTP status 403\)"),
        (502, b"<html>", r"is unavailable \(HTTP status 502\)"),
    ],
)
def test_no_error_is_taken_for_an_empty_result(status, body, message):
    with pytest.raises(UnavailableError, match=message):
        interpret(status, body)


@pytest.mark.parametrize("key", ["warnings", "infos"])
def test_remark_does_not_hold_a_stage(key):
    assert interpret(200, json.dumps(EMPTY | {key: [REMARK]}).encode()) == ()


@contextlib.asynccontextmanager
async def serving(body: bytes | None, context: ssl.SSLContext | None = None):
    """Yield the port of a server and the heads of its requests. Without a body, it never responds."""
    heads = []

    async def serve(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            heads.append(await reader.readuntil(b"\r\n\r\n"))
            if body is not None:
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            await reader.read()

    async with await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context) as server:
        yield server.sockets[0].getsockname()[1], heads


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
async def test_ca_and_token_files_are_used_and_the_token_is_never_shown(tmp_path):
    ca, context, token = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), tmp_path / "bearer"
    ca.issue_cert("127.0.0.1").configure_cert(context)
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    token.write_text("letmein\n")
    async with serving(json.dumps(EMPTY).encode(), context) as (port, heads):
        url = f"https://127.0.0.1:{port}/prefix"
        config = Prometheus(url=url, ca_file=str(tmp_path / "ca.pem"), token_file=str(token), timeout=60)
        assert await query(config, "up") == ""
        assert heads[0].startswith(b"POST /prefix/api/v1/query ")
        assert b"Authorization: Bearer letmein\r\n" in heads[0]
        with pytest.raises(UnavailableError, match="CERTIFICATE_VERIFY_FAILED"):
            await query(Prometheus(url=url, timeout=60), "up")
        token.write_text("letmein\nagain")
        with pytest.raises(UnavailableError, match=r"^rollout.prometheus.tokenFile must hold one line with a token$"):
            await query(config, "up")


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize(
    ("size", "timeout", "message"), [(None, 0.5, "did not respond in time"), (9 << 20, 60, "larger than 8 MiB")]
)
async def test_time_and_size_of_a_response_are_limited(size, timeout, message):
    async with serving(size and b" " * size) as (port, _):
        with pytest.raises(UnavailableError, match=message):
            await query(Prometheus(url=f"http://127.0.0.1:{port}", timeout=timeout), "up")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
async def test_headers_are_sent(tmp_path, encoding):
    (tmp_path / "headers").write_bytes("# Mimir\r\nX-Scope-OrgID: edge|lab \r\n\r\nX-Other:a: b".encode(encoding))
    async with serving(json.dumps(EMPTY).encode()) as (port, heads):
        config = Prometheus(url=f"http://127.0.0.1:{port}", headers_file=str(tmp_path / "headers"), timeout=60)
        assert await query(config, "up") == ""
    assert {b"X-Scope-OrgID: edge|lab", b"X-Other: a: b"} <= set(heads[0].split(b"\r\n"))


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"headers_file": "A: b\nhunter2"}, "headersFile, line 2: write a header"),
        ({"headers_file": "A: hunter2é"}, "headersFile, line 1: write a header in ASCII"),
        ({"headers_file": "A: b\na: hunter2"}, "line 2: a is set already"),
        ({"headers_file": "Content-Length: 1"}, "Content-Length is set already"),
        ({"headers_file": "authorization: hunter2", "token_file": "hunter2"}, "sets Authorization"),
        ({"username_file": "me:hunter2", "password_file": "x"}, "usernameFile must hold .* no colon"),
        ({"username_file": "me", "password_file": "hunter2\nagain"}, "passwordFile must hold one line"),
        ({"username_file": "me", "password_file": None}, "passwordFile cannot be read: No such file"),
        ({"cert_file": "hunter2"}, "certFile and keyFile cannot be used: they must hold a PEM"),
        ({"cert_file": None}, "certFile and keyFile cannot be used: No such file"),
    ],
)
async def test_unusable_file_is_named_without_its_content(tmp_path, files, message):
    for name, text in files.items():
        if text:
            (tmp_path / name).write_text(text)
    async with serving(b"") as (port, heads):
        config = Prometheus(url=f"http://127.0.0.1:{port}", **{name: str(tmp_path / name) for name in files})
        with pytest.raises(UnavailableError, match=message) as raised:
            await query(config, "up")
    assert ("hunter2" in str(raised.value), heads) == (False, [])


@pytest.mark.parametrize(
    ("settings", "key"),
    [
        ({"username_file": "u"}, "passwordFile"),
        ({"password_file": "p"}, "usernameFile"),
        ({"username_file": "u", "password_file": "p", "token_file": "t"}, "tokenFile"),
        ({"key_file": "k"}, "certFile"),
        ({"cert_file": "c", "url": "http://prometheus"}, "url"),
        ({"headers_file": "h", "url": ""}, "url"),
    ],
)
def test_settings_that_cannot_work_together_are_refused(settings, key):
    with pytest.raises(ConfigError, match=rf"rollout\.prometheus\.{key}"):
        checked(Config(prometheus=Prometheus(**{"url": "https://prometheus", **settings})))


async def test_missing_setting_is_named():
    with pytest.raises(UnavailableError, match=r"must set rollout\.prometheus\.url"):
        await query(Prometheus(), "up")


@pytest.mark.parametrize("url", ["prometheus:9090", "http://", "http://me:hunter2@host", "http://host?a", "http://h:x"])
def test_unusable_url_is_refused_without_being_quoted(url):
    with pytest.raises(ConfigError, match=r"rollout\.prometheus\.url") as raised:
        checked(Config(prometheus=Prometheus(url=url)))
    assert "hunter2" not in str(raised.value)
