"""Finding the version of a user's own service in its output."""

import pytest

from modules.upgrader.host.program.version_probe import NoVersionError, Printed, Question


@pytest.mark.parametrize(
    ("output", "version"),
    [
        ("Dnsmasq version 2.90  Copyright (c) 2000-2024", "v2.90"),
        ("chronyd (chrony) version 4.3 (+CMDMON)\nnettle 3.8.1", "v4.3"),
        ("Broker Media Server 4.3 OpenSSL/3.0.2", "v4.3"),
        ("broker 4.3 using zlib version 1.2.13", "v4.3"),
        ("broker 1.9.789.46", "v1.9.789.46"),
        ("broker 1.2.3.4", "v1.2.3.4"),
        ("MQTT 5.0 broker v1.2.3", "v1.2.3"),
        ("broker (protocol 2.0) 1.2.3", "v1.2.3"),
        ("nginx version: nginx/1.30.0", "v1.30.0"),
        ("Valkey server v=9.1.0 sha=00000000:0 malloc=jemalloc-5.3.0", "v9.1.0"),
        ("Version:      3.6.9\nGo version:   go1.25.7", "v3.6.9"),
        ("/opt/broker-1.0.0/broker 2.1-rc.1", "v2.1-rc.1"),
        ("12:30:45.123 ready in 0.5 s with 1.5 GB at 10.0.0.1 and 10.0.0.2:80\nbroker 1.2.3", "v1.2.3"),
        ("warning: TLS 1.1 is old\ndial 10.0.0.1: permission denied\nApache License 2.0\nbroker 7.1", "v7.1"),
        ("(0.796 - 384 Mo) starting\n(0.851 - 384 Mo) Broker Version 1.2026.2", "v1.2026.2"),
        ("Homebridge requires Node.js version of ^18.15.0 || ^20.7.0, not v22.6.0\n1.8.4", "v1.8.4"),
        ("broker 1.2.3 requires Java 17.0.1", "v1.2.3"),
        ("fail2ban 1.1", "v1.1"),
        ("Node-RED v4.1.0\nNode.js v20.20.2\nLinux 6.1.0", "v4.1.0"),
        ("Python 3.11.2\nbroker 1.4 (with Java 17.0.9)", "v1.4"),
        ("error-pages version 2.27", "v2.27"),
    ],
)
def test_own_version_is_taken(output, version):
    assert Question().answer("broker", 1, Printed(output, 0)) == version


@pytest.mark.parametrize(
    ("output", "quoted"),
    [
        ('Traceback:\n  File "/etc/upgrade/v1.1.0/a.py"\nImportError: needs 1.2.3', "ImportError: needs 1.2.3"),
        ("flag provided but not defined: -version\nUsage:\n  -ratio (default 0.5)", "not defined: -version"),
        ("cannot log in: password=hunter22", "password=[removed]"),
    ],
)
def test_failure_is_quoted_and_gives_no_version(output, quoted):
    with pytest.raises(NoVersionError) as raised:
        Question().answer("broker", 1, Printed(output, 1))
    assert raised.value.reason.endswith(f'{quoted}"')


NODE_CRASH = """node:internal/modules/cjs/loader:1143
  throw err;
  ^

Error: Cannot find module 'express'
    at Module._resolveFilename (node:internal/modules/cjs/loader:1140:15)

Node.js v20.20.2
"""


@pytest.mark.parametrize(
    ("output", "code"),
    [
        (NODE_CRASH, 1),
        ("panic: no license\n\ngoroutine 1:\nexample.org/broker v1.2.3", 2),
        ("gunicorn (version 23.0.0)", 0),
        ("[2026-01-01 10:00:00 +0000] [7] [INFO] Starting gunicorn 23.0.0", None),
        ("Running uvicorn 0.30.1 with CPython 3.11.2 on Linux", 0),
        ("Python 3.11.2\nFlask 3.1.0\nWerkzeug 3.1.3", 0),
        ('openjdk version "17.0.9" 2023-10-17', 0),
        ("PHP 8.2.7 (cli)", 0),
    ],
)
def test_interpreter_server_or_crash_gives_no_version(output, code):
    with pytest.raises(NoVersionError):
        Question().answer("broker", 1, Printed(output, code))


def test_guess_that_ends_in_an_error_counts_only_if_it_asks_for_the_version():
    usage = Printed("broker version 2.0.11\nUsage: broker [-c file]", 3)
    assert Question(("-h",)).answer("broker", 1, usage) == "v2.0.11"
    assert Question(is_guess=True).answer("broker", 1, usage) == "v2.0.11"
    with pytest.raises(NoVersionError):
        Question(("-h",), is_guess=True).answer("broker", 1, usage)
