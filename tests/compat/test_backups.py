"""Today's keadm restores a released one's backup, and the previous release's restores today's."""

import json
import subprocess
import sys

import pytest

from tests.compat.released import FIRST, PREVIOUS, RELEASES, Released
from tests.support.fakes.cut_disk import read
from tests.support.upgrader.broker import put

pytestmark = pytest.mark.history

PROGRAM = '#!/bin/sh\n[ "$1" = --version ] && echo KubeEdge v1.0.0 && exit\nwhile [ -e "$0" ]; do sleep 0.1; done\n'
TODAY = (sys.executable,)


WITHOUT_DIRECTORIES, WITH_DIRECTORIES = RELEASES[:4], RELEASES[4:]
"""Releases up to 0.4.0 saved only single files."""


def newest_by_default(releases):
    """Return the releases as parameters, of which CI takes only the newest."""
    return [*(pytest.param(release, marks=pytest.mark.exhaustive) for release in releases[:-1]), releases[-1]]


def in_both_directions(releases):
    """Return the cases in which each release saves, and one in which the previous release restores."""
    saved_earlier = (pytest.param(release, False, marks=pytest.mark.exhaustive) for release in releases[:-1])
    cases = [*saved_earlier, (PREVIOUS, False), (PREVIOUS, True)]
    return pytest.mark.parametrize(("earlier", "is_saved_today"), cases, indirect=["earlier"], ids=str)


@pytest.fixture(scope="module")
def earlier(request, tmp_path_factory):
    return Released(request.param, tmp_path_factory.mktemp("released"))


@pytest.fixture
def keadm(tmp_path, earlier):
    target = {"executable": "/bin/app", "service": "app", "format": "any", "config": "/app/conf", "database": "/app/db"}
    if earlier.release != FIRST:
        target["files"] = ["/app/extra"]
    upgrader = {"root": str(tmp_path), "serviceManager": "process", "soak": "0s", "target": target}
    settings = put(tmp_path / "edge.yaml", json.dumps({"upgrader": upgrader}))
    put(tmp_path / "bin/app", PROGRAM).chmod(0o755)
    put(tmp_path / "app/conf", "old").chmod(0o640)

    def run(python, action):
        version = ("--historical-version", "v1.0.0") if action == "rollback" else ()
        version += ("--restore-data",) if version and python == TODAY else ()
        command = (*python, "-m", "modules.upgrader.tool", action, "edge", *version, "--settings", settings)
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        return done.stdout

    yield run
    (tmp_path / "bin/app").unlink()  # This ends the service.


@in_both_directions(RELEASES)
def test_single_files_are_restored_by_the_other_release(tmp_path, keadm, earlier, is_saved_today):
    saver, restorer = (TODAY, earlier.python) if is_saved_today else (earlier.python, TODAY)
    put(tmp_path / "app/db", "old")
    put(tmp_path / "app/extra", "old")
    before = read(tmp_path / "app")
    assert "v1.0.0" in keadm(saver, "backup")
    for name in ("conf", "db") if earlier.release == FIRST else ("conf", "db", "extra"):
        put(tmp_path / "app" / name, "new").chmod(0o666)
    output = keadm(restorer, "rollback")
    assert read(tmp_path / "app") == before, output


@in_both_directions(WITH_DIRECTORIES)
def test_directory_is_restored_by_the_other_release(tmp_path, keadm, earlier, is_saved_today):
    saver, restorer = (TODAY, earlier.python) if is_saved_today else (earlier.python, TODAY)
    put(tmp_path / "app/db/queue", "old")
    before = read(tmp_path / "app")
    assert "v1.0.0" in keadm(saver, "backup")
    for name in ("queue", "added"):
        put(tmp_path / "app/db" / name, "new")
    output = keadm(restorer, "rollback")
    assert read(tmp_path / "app") == before, output


@pytest.mark.parametrize("earlier", newest_by_default(WITHOUT_DIRECTORIES), indirect=True, ids=str)
def test_directory_is_never_taken_for_absent(tmp_path, keadm, earlier):
    queue = put(tmp_path / "app/db/queue", "messages")
    keadm(earlier.python, "backup")
    assert "not in the backup, so not restored: /app/db" in keadm(TODAY, "rollback")
    assert queue.read_text() == "messages"
