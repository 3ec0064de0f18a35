"""What `keadm targets --add` proposes for a running service, and which flags it takes."""

from pathlib import Path

import pytest

from beehive.errors import RejectedError
from modules.upgrader.config import NamedTarget
from modules.upgrader.keadm import main
from modules.upgrader.keadm.adding import proposal
from modules.upgrader.keadm.adding.running import RunningService
from tests.support.upgrader.broker import put


def service(top, command, process="", **more):
    words = tuple(command.split())
    more.setdefault("binary", put(top / words[0]))
    return RunningService(
        name="broker", command=words, process_command=tuple(process.split()) or words, directories=(top,), **more
    )


def test_configuration_and_data_leave_out_the_program_logs_and_certificates(tmp_path, monkeypatch):
    monkeypatch.setattr(proposal, "_NOT_DATA", ())  # It has the temporary directory.
    config, _, *written = (put(tmp_path / one) for one in ("a.toml", "a.pem", "store/wal/1", "a.db", "logs/a.log"))
    found = service(tmp_path, "broker --file=a.toml --tls-config a.pem --dir store", written=tuple(written))
    entry = proposal.propose(found)
    assert entry == NamedTarget(executable=str(tmp_path / "broker"), config=str(config))
    assert proposal.find_data(found, entry) == [tmp_path / "store", tmp_path / "a.db"]


def test_script_whose_process_has_another_title_is_known_by_its_interpreter(tmp_path):
    script = put(tmp_path / "server.js")
    entry = proposal.propose(service(tmp_path, "node server.js", "broker: worker"))
    assert entry == NamedTarget(executable=str(script), format="any", runs_from=(str(tmp_path / "node"),))


def test_interpreter_is_never_the_target(tmp_path):
    put(tmp_path / "input.txt")
    with pytest.raises(RejectedError, match="names no script or archive"):
        proposal.propose(service(tmp_path, "python3.11 -m broker input.txt"))


def test_port_that_the_kernel_chose_is_not_probed():
    found = RunningService(name="a", binary=Path(), command=("a", "-p50051"), listeners=(("::1", 50051), ("::", 41000)))
    assert [probe.tcp for probe in proposal.possible_probes(found)] == ["[::1]:50051"]


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ("--yes", "need --add UNIT"),
        ("--add a --allow a=registry.example/a", "without TARGET="),
        ("--add a --allow registry.example/a:v1", "without a scheme or a tag"),
    ],
)
def test_usage(tmp_path, capsys, words, problem):
    assert main(["targets", "--root", str(tmp_path), *words.split()]) == 2
    assert problem in capsys.readouterr().err
