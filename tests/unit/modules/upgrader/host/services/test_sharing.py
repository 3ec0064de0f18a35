"""Which other services run a release's code. The processes are real, and systemd's answers are given."""

import shutil
import subprocess
from types import SimpleNamespace
from unittest import mock

import pytest

from beehive.errors import RejectedError
from modules.upgrader.config import Target
from modules.upgrader.host.health import preflight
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


@pytest.mark.parametrize(("is_main", "age", "is_stray"), [(False, 60, True), (True, 60, False), (False, 1, False)])
def test_program_that_runs_outside_its_unit_is_found(tmp_path, is_main, age, is_stray):
    host = mock.Mock()
    host.layout.executable = shutil.copy("/bin/sh", tmp_path / "edgecore")
    host.config.version_timeout = 10
    host.age.return_value = age
    command = [host.layout.executable, "-c", "echo; read line"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        host.services.status.return_value = SimpleNamespace(pid=process.pid if is_main else None)
        assert sharing.process_outside_unit(host) == (process.pid if is_stray else None)
        if is_stray:
            host.config.target = Target(executable=str(host.layout.executable))
            host.services.unit.return_value = Unit()
            host.services.status.return_value.active = host.layout.is_own = False
            host.layout.also_restart = ()
            with pytest.raises(RejectedError, match=f"end process {process.pid},"):
                preflight.check_service(host)
            with pytest.raises(RejectedError, match=f"end process {process.pid},"):
                preflight.check_rollback(host, "")
