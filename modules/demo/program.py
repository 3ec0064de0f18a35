"""The small stand-in for EdgeCore that the demo's hosts run and upgrade.

It supports `--version`, logs each start, and fails to start if its database has a newer schema than it supports. It is
a POSIX shell script, because a host queries a new binary's version as an unprivileged user, who may be unable to read
this installation's Python.
"""

_SOURCE = """#!/bin/sh
# A stand-in for EdgeCore: answers --version, keeps a diary of its starts, runs until SIGTERM.
if [ "$1" = --version ]; then echo {version}; exit 0; fi
state=$2
echo "{version} pid $$ at $(date +%s)" >> "$state/starts.log"
read -r schema < "$state/schema"
if [ "$schema" -gt {schema} ]; then
    sleep 0.2
    echo "cannot open database: schema $schema" >&2
    exit 1
fi
trap 'exit 0' TERM
while :; do sleep 1 & wait $!; done
"""


def program(version: str, newest_schema: int) -> bytes:
    """Return a script of this version that accepts schemas up to `newest_schema`. It takes `--state DIRECTORY`."""
    return _SOURCE.format(version=version, schema=newest_schema).encode()
