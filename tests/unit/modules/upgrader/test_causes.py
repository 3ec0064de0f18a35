"""A failed start quotes its cause, wherever in the output that is."""

import pytest

from modules.upgrader.redaction import with_cause
from tests import TOP

CAUSES = {
    "edgecore-quic": "websocket.enable and quic.enable cannot be true and false at the same time",
    "kubelet-setting": "imageGCHighThresholdPercent",
    "kubelet-flag": "unknown flag: --network-plugin",
    "java-cause": "FileNotFoundException: /etc/shop.properties (No such file or directory)",
    "java-keytool": "Unrecognized keystore format",
    "python-uvicorn": "sqlite3.OperationalError: unable to open database file",
    "python-yaml": 'mapping values are not allowed here in "shop.yaml", line 2',
    "node-module": "Cannot find module 'express'",
    "node-port": "address already in use :::8080",
}
HANDLED = ["ValueError: an earlier one", *["ERROR the cache is cold"] * 5]
FAREWELL = ["INFO closing a connection, error: none"] * 300


@pytest.mark.parametrize("is_surrounded", [False, True])
@pytest.mark.parametrize("name", CAUSES)
def test_cause_is_found_in_the_output_of_a_real_program(name, is_surrounded):
    log = (TOP / f"tests/vectors/failed_starts/{name}.txt").read_text().splitlines()

    message = with_cause("v2.0.0 exited with code 1 after 0.3 s", [*HANDLED, *log, *FAREWELL] if is_surrounded else log)

    assert CAUSES[name] in message


@pytest.mark.parametrize(
    ("log", "cause"),
    [
        (["starting", "schema 9 is too new", ""], "schema 9 is too new"),
        ([*HANDLED, "cannot bind port 80", "bye"], "cannot bind port 80"),
        (["FATAL bad login:", "  password=hunter2", "ERROR closing"], "FATAL bad login: password=[removed]"),
    ],
)
def test_other_output_gives_its_gravest_line_or_else_its_last(log, cause):
    assert with_cause("it exited", log) == f'it exited: "{cause}"'
