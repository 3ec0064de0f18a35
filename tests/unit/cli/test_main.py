"""The CLI's executable names, arguments and exit codes. Errors are short messages, never tracebacks."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from beehive.config import Source, load
from beehive.errors import EXIT_CONFIG, EXIT_FAILED, EXIT_OK, EXIT_RUNTIME, EXIT_USAGE
from beehive.messages.host import Waiting
from beehive_cli.keadm import run as keadm
from beehive_cli.root import run
from beehive_demo.scenarios import SCENARIOS
from modules.upgrader.attempt.confirmation import load_decision, wait_for
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from tests import TOP


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--mode", "clod"], '"clod" is not a mode. Did you mean cloud?'),
        (["--mode", "both"], '"both" is not a mode. Choose from cloud, hub, edge.'),
        (["--mode", "cloud", "--modules", "informer,cloudhubb"], '"cloudhubb" is not a module. Did you mean cloudhub?'),
        (
            ["--mode", "edge", "--modules", "etcdmanager"],
            "etcdmanager is not a module of mode edge; choose from upgrader, taskmanager, edgehub, control.",
        ),
        (["--mode", "cloud", "--modules", ""], '"" is not a module.'),
        (["--mdoe", "cloud"], "--mode"),
        (["dmo"], '"dmo" is not a command. Did you mean demo?'),
        (["--mode", "cloud", "--set", "nonsense"], '"nonsense" is not PATH=VALUE'),
        (["--mode", "cloud", "--log-format", "xml"], '"xml" is not a log format.'),
        (["token", "create", "--ttl", "24"], '"24" has no unit; write 24s'),
        (["demo", "--scenario", "rolout"], "rollout"),
        (["edge", "join"], "--cloud"),
    ],
)
def test_usage_errors_suggest_correction(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(arguments) == EXIT_USAGE
    shown = capsys.readouterr().err
    assert message in shown
    assert "Traceback" not in shown


def test_incomplete_module_set_is_rejected(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = f"runtime.data={tmp_path / 'data'}"
    assert run(["--mode", "edge", "--modules", "taskmanager", "--set", data]) == EXIT_RUNTIME
    shown = capsys.readouterr().err
    assert "taskmanager sends RunStep, but no module in this mode accepts it." in shown
    assert "Traceback" not in shown


def test_internal_error_is_one_line_with_location(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def trip(*_: object, **__: object) -> None:
        raise KeyError("a bug")

    monkeypatch.setattr("beehive_cli.root.beehive.main", trip)
    assert run(["crd"]) == EXIT_RUNTIME
    shown = capsys.readouterr().err
    assert shown.startswith("Internal error at ")
    assert "KeyError('a bug')" in shown
    assert len(shown.splitlines()) == 1


def test_help_lists_commands_and_exit_codes(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["--help"]) == EXIT_OK
    shown = capsys.readouterr().out
    for command in ("demo", "token", "edge", "routes", "crd", "config", "keadm", "78"):
        assert command in shown
    assert max(len(line) for line in shown.splitlines()) <= 100


@pytest.mark.parametrize("command", ["demo", "token", "edge", "routes", "crd", "config"])
def test_every_command_has_help(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run([command, "--help"]) == EXIT_OK
    assert "Usage: beehive " + command in capsys.readouterr().out


def test_help_describes_every_scenario(capsys):
    run(["demo", "--help"])
    shown = capsys.readouterr().out
    assert [name for name in SCENARIOS if f"\n  {name}  " not in shown] == []


def test_invalid_config_lists_all_problems_and_exits_78(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "cloud.yaml"
    file.write_text("cloudhub:\n  websocket: {port: 100000}\ntaskmanager:\n  cloud: {flush: 1}\ncloudub: {}\n")
    assert run(["--mode", "cloud", "--config", str(file)]) == EXIT_CONFIG
    assert capsys.readouterr().err.splitlines() == [
        f"{file} has 3 problems:",
        "  line 2   cloudhub.websocket.port: 100000 is not a port; give 1 to 65535",
        '  line 4   taskmanager.cloud.flush: "1" has no unit; write 1s',
        "  line 5   cloudub: no such section; did you mean cloudhub?",
    ]


@pytest.mark.parametrize("value", ["{", "[x", "2026-13-45"])
def test_unparsable_set_value_is_config_error(value: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["--mode", "cloud", "--set", f"cloudhub.websocket.port={value}", "--set", "hb.x=1"]) == EXIT_CONFIG
    shown = capsys.readouterr().err
    assert "cloudhub.websocket.port: " in shown
    assert "hb.x: no such setting" in shown
    assert "Traceback" not in shown


def test_config_check_reports_inconsistent_settings(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "cloud.yaml"
    file.write_text(
        "runtime: {logLevel: loud}\ninformer:\n  lease: {duration: 1s, renewDeadline: 5s, retryPeriod: 9s}\n"
        "etcdmanager: {endpoints: [zzz]}\ntaskmanager: {cloud: {burst: 0}}\n"
    )
    assert run(["config", "check", str(file)]) == EXIT_CONFIG
    assert [line.split(":")[0].split()[-1] for line in capsys.readouterr().err.splitlines()[1:]] == [
        "runtime.logLevel", "informer.lease.duration", "etcdmanager.endpoints", "taskmanager.cloud.burst",
    ]  # fmt: skip


def test_binary_token_file_is_rejected(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "token"
    file.write_bytes(b"\xff\xfe\x00")
    assert run(["edge", "join", "--cloud", "https://127.0.0.1:1", "--token-file", str(file)]) == EXIT_FAILED
    assert "the token is in the wrong format: it is not UTF-8 text" in capsys.readouterr().err


@pytest.mark.parametrize("command", [["--mode", "edge", "--config"], ["config", "check"], ["config", "show"]])
def test_unreadable_config_file_is_named(command: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert run([*command, "/nowhere/edge.yaml"]) == EXIT_CONFIG
    assert "/nowhere/edge.yaml has 1 problem:" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["cloud.yaml", "edge.yaml"])
def test_shipped_configs_are_valid(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["config", "check", str(TOP / "configs" / name)]) == EXIT_OK
    assert "is valid" in capsys.readouterr().out


def test_config_show_output_is_valid_config(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["config", "show", str(TOP / "configs" / "edge.yaml")]) == EXIT_OK
    shown = capsys.readouterr().out
    again = tmp_path / "again.yaml"
    again.write_text(shown)
    assert run(["config", "check", str(again)]) == EXIT_OK
    assert yaml.safe_load(shown)["upgrader"]["soak"] == "30s"


def test_join_needs_token_file_or_variable(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("BEEHIVE_JOIN_TOKEN", raising=False)
    assert run(["edge", "join", "--cloud", "https://127.0.0.1:1"]) == EXIT_FAILED
    assert "--token-file FILE, or $BEEHIVE_JOIN_TOKEN" in capsys.readouterr().err


OWNER = "runtime: {{data: {0}}}\nupgrader: {{root: {0}, serviceManager: process}}\n"


@pytest.mark.parametrize("command", ["confirm", "reject"])
def test_decision_without_waiting_upgrade_fails(
    command: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "edge.yaml"
    file.write_text(OWNER.format(tmp_path))
    assert run(["edge", command, "--config", str(file)]) == EXIT_FAILED
    assert "there are no valid upgrade tasks to execute" in capsys.readouterr().err


def waiting(tmp_path: Path) -> tuple[Path, Host]:
    """Return the configuration and a host without an agent, where the job north waits for confirmation."""
    file = tmp_path / "edge.yaml"
    file.write_text(OWNER.format(tmp_path))
    host = Host(load({"upgrader": Config}, Source(text=file.read_text()), others=True)["upgrader"])
    wait_for(host.files, host.layout, Waiting(job="north", uid=UID, attempt=1, version="v1.23.0", since=0))
    return file, host


UID = "0a1b2c3d-0000-4000-8000-000000000001"


@pytest.mark.parametrize(("command", "confirmed"), [("confirm", True), ("reject", False)])
@pytest.mark.parametrize("how", ["beehive", "beehive by name", "keadm", "keadm with ="])
def test_decision_is_stored_without_agent(
    command: str, confirmed: bool, how: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file, host = waiting(tmp_path)
    arguments = {
        "beehive": ["edge", command, "--config", str(file)],
        "beehive by name": ["edge", command, "north", "--config", str(file)],
        "keadm": ["ctl", command, "--settings", str(file)],
        "keadm with =": ["ctl", command, "--reason=shift", f"--settings={file}"],
    }[how]
    assert (keadm if how.startswith("keadm") else run)(arguments) == EXIT_OK
    shown = capsys.readouterr().out
    assert "job north, to v1.23.0" in shown
    assert "The agent is not running" in shown
    decision = load_decision(host.layout, UID, 1)
    assert decision is not None
    assert decision.confirmed is confirmed


def test_decision_for_other_job_or_reversal_is_rejected(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file, host = waiting(tmp_path)
    assert run(["edge", "confirm", "south", "--config", str(file)]) == EXIT_FAILED
    assert capsys.readouterr().err == "job south is not waiting on this host; job north is\n"
    assert run(["edge", "reject", "--reason", "shift", "--config", str(file)]) == EXIT_OK
    assert run(["edge", "confirm", "--config", str(file)]) == EXIT_FAILED
    assert "job north was already rejected, and the first decision is final" in capsys.readouterr().err
    found = load_decision(host.layout, UID, 1)
    assert found is not None
    assert (found.confirmed, found.reason) == (False, "shift")


def test_status_without_agent_reads_records(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file, _ = waiting(tmp_path)
    assert run(["edge", "status", "--config", str(file)]) == EXIT_OK
    shown = capsys.readouterr().out
    first, *rest = shown.splitlines()
    assert first.startswith(f"agent       not running     cannot connect to {tmp_path}/control.sock")
    assert "showing its records on disk" in first
    assert any(line.startswith("upgrade     waiting for you: job north wants v1.23.0 (asked ") for line in rest)
    assert "beehive edge confirm north" in shown
    assert run(["edge", "status", "--config", str(file), "-o", "json"]) == EXIT_OK
    seen = json.loads(capsys.readouterr().out)
    assert (seen["agent"], seen["node"]["waiting"]["job"]) == ("", "north")


def test_socket_option_without_agent_fails(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for command in ("status", "confirm", "reject", "logs"):
        assert run(["edge", command, "--socket", str(tmp_path / "nobody")]) == EXIT_RUNTIME
        assert capsys.readouterr().err.startswith(f"cannot connect to {tmp_path}/nobody: ")


def test_crd_output_matches_committed_file(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["crd"]) == EXIT_OK
    committed = (TOP / "configs" / "crd" / "nodeupgradejobs.yaml").read_text()
    assert yaml.safe_load(capsys.readouterr().out) == yaml.safe_load(committed)


def call(name: str, *arguments: str, directory: Path) -> subprocess.CompletedProcess[str]:
    """Run the installed executable under one of its names."""
    program = directory / name
    program.symlink_to(Path(sys.executable).with_name("beehive"))
    return subprocess.run((program, *arguments), capture_output=True, text=True, timeout=60, check=False)


def test_admin_port_in_use_fails_immediately(tmp_path: Path) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        settings = f"runtime.admin.port={port}"
        done = call("edgecore", "--set", settings, "--set", f"runtime.data={tmp_path}/data", directory=tmp_path)
    assert done.returncode == EXIT_RUNTIME
    assert done.stderr.startswith(f"Port {port} on 127.0.0.1 is taken")
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize("which", ["cloudhub.websocket", "cloudhub.https", "admission"])
def test_port_in_use_fails_without_api_server(which: str, tmp_path: Path) -> None:
    settings = {"informer.server": "http://127.0.0.1:1", "runtime.data": f"{tmp_path}/data", "runtime.admin.port": "0"}
    settings |= {f"{one}.port": "0" for one in ("cloudhub.websocket", "cloudhub.https", "admission")}
    with socket.create_server(("127.0.0.1", 0)) as taken:
        settings |= {f"{which}.port": str(taken.getsockname()[1]), f"{which}.address": "127.0.0.1"}
        flags = [argument for path, value in settings.items() for argument in ("--set", f"{path}={value}")]
        done = call("cloudcore", *flags, directory=tmp_path)
        assert done.returncode == EXIT_RUNTIME
        last_line = done.stderr.splitlines()[-1].lower()
        assert f"port {taken.getsockname()[1]}" in last_line
        assert f"set {which}.port" in last_line
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize("lies", ["a file", "no directory of ours"])
def test_unusable_data_directory_names_setting(
    lies: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "edge.yaml"
    data = tmp_path / "data"
    file.write_text(f"runtime:\n  data: {data}\n  admin: {{enable: false}}\n")
    if lies == "a file":
        data.write_text("something")
        why = "File exists"
    else:
        data.mkdir()
        monkeypatch.setattr(os, "access", lambda path, _: Path(path) != data)  # the tests may run as root
        why = "Permission denied"
    assert run(["--mode", "edge", "--config", str(file)]) == EXIT_CONFIG
    assert capsys.readouterr().err.splitlines() == [
        f"{file} has 1 problem:",
        f"  line 2   runtime.data: {data} cannot be used: {why}; set it to a directory that this user may write to",
    ]


@pytest.mark.parametrize("returns_after", [3, None])
def test_read_only_disk_is_no_wrong_setting(returns_after, tmp_path, capsys, monkeypatch):
    waits, started = [], []

    def is_read_only():
        return returns_after is None or len(waits) < returns_after

    async def start(_process):
        started.append(len(waits))

    monkeypatch.setattr(os, "access", lambda *_: not is_read_only())
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_flag=os.ST_RDONLY * is_read_only()))
    monkeypatch.setattr("beehive.runtime.process.time", SimpleNamespace(sleep=waits.append))
    monkeypatch.setattr("beehive.runtime.process.Process.run", start)
    monkeypatch.setattr("beehive.runtime.process.set_up", lambda *_: None)

    code = run(["--mode", "edge", "--set", f"runtime.data={tmp_path}", "--set", f"upgrader.root={tmp_path}"])

    assert (code, started) == ((EXIT_OK, [3]) if returns_after else (70, []))
    if not returns_after:
        assert f"the disk of {tmp_path} cannot be written: Read-only file system" in capsys.readouterr().err


def test_executable_runs_as_keadm(tmp_path: Path) -> None:
    done = call("keadm", "upgrade", "--help", directory=tmp_path)
    assert done.returncode == EXIT_OK
    assert "edge" in done.stdout


def test_config_commands_accept_config_option(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "cloud.yaml"
    file.write_text("runtime: {logLevel: info}\n")
    for words in (["--config", str(file)], [str(file)]):
        assert run(["config", "check", *words]) == EXIT_OK
        assert capsys.readouterr().out == f"{file} is valid.\n"
    assert run(["config", "show", "--config", str(file), "-o", "json"]) == EXIT_OK
    assert json.loads(capsys.readouterr().out)["runtime"]["logLevel"] == "info"
    assert run(["config", "check", str(file), "--config", str(file)]) == EXIT_USAGE
    file.write_text("runtime: {logLevl: info}\n")
    assert run(["config", "check", "--config", str(file)]) == EXIT_CONFIG


def test_version_as_text_and_json(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["version"]) == EXIT_OK
    shown = capsys.readouterr().out
    assert shown.startswith("beehive 0.")
    assert run(["version", "-o", "json"]) == EXIT_OK
    assert json.loads(capsys.readouterr().out)["version"] == shown.split()[1]


PROGRAM = Path(sys.executable).with_name("beehive")


def completed(words: str, shell: str = "bash") -> list[str]:
    environment = {"PATH": f"{PROGRAM.parent}:/usr/bin:/bin", "HOME": "/nonexistent", "COMP_WORDS": words,
                   "COMP_CWORD": str(len(words.split(" ")) - 1), "_BEEHIVE_COMPLETE": f"{shell}_complete"}  # fmt: skip
    done = subprocess.run((PROGRAM,), env=environment, capture_output=True, text=True, timeout=30, check=False)
    assert done.stderr == ""
    return [line.split(",")[-1] for line in done.stdout.splitlines() if line]


def test_shell_completion_works_without_errors() -> None:
    assert completed("beehive job desc") == ["describe"]
    assert "--mode" in completed("beehive --mo")
    assert completed("beehive job list -o js") == ["json"]
    assert completed("beehive job describe nor") == [], "no cluster: silence"


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_script_is_generated(shell: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["completion", shell]) == EXIT_OK
    script = capsys.readouterr().out
    assert "_BEEHIVE_COMPLETE" in script
    if shell == "bash":  # tests/integration/packaging/test_completion.py covers the other shells
        done = subprocess.run(("bash", "-n"), input=script, capture_output=True, text=True, timeout=30, check=False)
        assert (done.returncode, done.stderr) == (0, "")


def test_closed_stdout_prints_no_error() -> None:
    with subprocess.Popen((PROGRAM, "crd"), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as one:
        assert one.stdout is not None
        assert one.stderr is not None
        one.stdout.close()
        assert one.stderr.read() == ""
        assert one.wait(30) == EXIT_FAILED
