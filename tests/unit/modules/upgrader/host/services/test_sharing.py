"""Which other services run a release's code. The processes are real, and systemd's answers are given."""

import subprocess
from types import SimpleNamespace
from unittest import mock

import pytest

from modules.upgrader.host.services import sharing
from modules.upgrader.host.services.service import Unit
from tests.support.upgrader.application import lay_files


@pytest.mark.parametrize("has_title", [False, True])
@pytest.mark.parametrize(
    ("word", "dependents", "is_shared"),
    [
        ("app/main", (), True),
        ("app/worker.js", (), True),
        ("app/worker.js", ("other.service",), False),
        ("venv/bin/python", (), True),
        ("app/access.log", (), False),
        ("app/mine/job.sh", (), False),
        ("app2/worker.js", (), False),
    ],
)
def test_service_that_runs_any_code_of_the_release_is_found(tmp_path, word, dependents, is_shared, has_title):
    lay_files(tmp_path, {word: "", "venv/pyvenv.cfg": "", "venv/bin/python": "-> /bin/sh"})
    host = mock.Mock()
    host.layout = SimpleNamespace(
        is_own=True,
        executable=tmp_path / "app/main",
        directory=tmp_path / "app",
        link=None,
        companions=(tmp_path / "venv/lib/python3/site-packages",),
        excluded=(f"{tmp_path}/app/mine",),
    )
    host.services.unit.return_value = Unit(argv=("sh", word), directory=str(tmp_path))
    host.services.dependents.return_value = dependents
    command = ["sh", "-c", "echo; read line", "title" if has_title else word]
    with (
        subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process,
        mock.patch.object(sharing, "processes_of_services", return_value=[(process.pid, "other")]),
    ):
        process.stdout.readline()
        host.services.status.return_value = SimpleNamespace(pid=process.pid, starting=False)
        assert sharing.sharing_services(host) == (["other"] if is_shared else [])
