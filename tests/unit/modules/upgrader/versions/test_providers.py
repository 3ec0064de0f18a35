"""Tests external providers (the image's keadm and custom commands) with Beehive's backup, verification and rollback."""

import asyncio
import threading
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from beehive.config import Duration
from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.executor import Executor
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Plan, Record, load_record
from modules.upgrader.attempt.request import AttemptRequest, settings_of, write_request
from modules.upgrader.config import Provider, from_json
from modules.upgrader.host.health.checks import check_tool
from modules.upgrader.host.lock import Busy, Holder, current_holder, lend_lock, take_lock
from modules.upgrader.host.names import unit_key
from modules.upgrader.keadm import main
from modules.upgrader.keadm.attempts import executor_of
from modules.upgrader.keadm.recovery import at_boot
from modules.upgrader.kinds.table import workflow_of
from modules.upgrader.staging import stager
from modules.upgrader.versions.planning import is_complete
from modules.upgrader.versions.providers import argv_of
from tests.support.fakes.edge_host import IMAGE, NEW, OLD, EdgeHost, program
from tests.support.fakes.memory_host import Killed, MemoryHost
from tests.support.fakes.peers import alone
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.driver import UID, done, upgrader

Make = Callable[..., EdgeHost]
KEY = f"{UID}-0"
KEADM = """#!/bin/sh
echo "$@" >> {root}/called
if [ -e {root}/etc/kubeedge/idempotency_record ]; then
    echo "the mutually exclusive command is being executed"; exit 1
fi
echo > {root}/etc/kubeedge/idempotency_record
{manner}
cp {root}/etc/kubeedge/upgrade/{version}/edgecore {root}/usr/local/bin/edgecore
echo '{{"event":"Upgrade","success":true}}' > {root}/etc/kubeedge/upgrade_report.json
rm {root}/etc/kubeedge/idempotency_record
"""
"""A script that mimics KubeEdge's keadm: it checks for the lock file, overwrites the binary and writes a report."""


def offered(edge: Make, manner: str = ":", new: bytes = program(NEW), **settings: object) -> EdgeHost:
    """Return a host that is offered an image whose keadm runs the shell command `manner`."""
    host = edge(new, **settings)
    script = KEADM.format(root=host.root, version=NEW, manner=manner).encode()
    host.images.add(NEW, [{"/usr/local/bin/edgecore": new, "/usr/local/bin/keadm": script}])
    return host


def bring(host: EdgeHost) -> stager.Extracted:
    return asyncio.run(stager.stage(host.host, stager.image_request(IMAGE, NEW, None)))


def upgrade(host: EdgeHost, tool: str, digest: str, image: str = IMAGE) -> Record:
    """Run a keadm request with this provider and return the attempt's record."""
    request = AttemptRequest(
        job="north", uid=UID, attempt=0, from_version=OLD, to_version=NEW, digest=digest, tool=tool, image=image,
        settings=settings_of(host.config),
    )  # fmt: skip
    write_request(host.host.files, host.layout, request)
    code = main(["upgrade", "edge", "--force", "--request", str(host.layout.request(unit_key(UID, 0)))])
    record = load_record(host.layout, KEY)
    assert record
    assert record.result
    assert code == (0 if record.result.step == "Upgrade" else 1)
    assert not host.layout.lock.exists()
    assert not list(host.layout.etc.glob("idempotency_record*"))
    return record


def reason_of(record: Record, host: EdgeHost) -> str:
    """Assert that the upgrade was rolled back, and return the reason."""
    assert record.result
    assert (record.result.ok, record.result.code) == (True, "RolledBack"), record
    assert host.runs() == OLD
    assert host.layout.executable.read_bytes() == program(OLD)
    return record.result.reason


def test_image_keadm_gets_kubeedges_arguments(edge: Make) -> None:
    host = offered(edge)
    record = upgrade(host, "image-keadm", bring(host).program)
    assert record.result
    assert record.result.step == "Upgrade"
    called = (host.root / "called").read_text()
    assert called == f"upgrade edge --force --toVersion {NEW} --image {IMAGE}\n"
    assert host.runs() == NEW
    assert host.report() == {"event": "Upgrade", "success": True, "fromVersion": OLD, "toVersion": NEW}, "ours"
    assert (host.layout.backup(OLD) / "edgecore").read_bytes() == program(OLD)


@pytest.mark.parametrize(
    ("manner", "new", "reason"),
    [
        ("echo token=hunter2 alas; exit 3", program(NEW), 'image-keadm exited with code 3: "token=[removed] alas"'),
        ("kill -9 $$", program(NEW), "image-keadm was killed by SIGKILL"),
        ("kill -40 $$", program(NEW), "image-keadm was killed by signal 40"),
        (":", program(NEW, suits="9"), f'{NEW} exited with code 1'),
        ("exit 0", program(NEW), "image-keadm exited successfully but did not replace the program"),
        ("echo else > {place}; exit 0", program(NEW), "is not the program of the image that was checked"),
    ],
)  # fmt: skip
def test_image_keadm_failure_is_rolled_back(edge: Make, manner: str, new: bytes, reason: str) -> None:
    host = offered(edge, new=new)
    manner = manner.replace("{place}", str(host.layout.executable))
    script = KEADM.format(root=host.root, version=NEW, manner=manner).encode()
    host.images.add(NEW, [{"/usr/local/bin/edgecore": new, "/usr/local/bin/keadm": script}])
    assert reason in reason_of(upgrade(host, "image-keadm", bring(host).program), host)


def test_keadm_modified_after_the_check_is_not_run(edge: Make) -> None:
    host = offered(edge)
    extracted = bring(host)
    keadm = host.layout.upgrade(NEW) / "keadm"
    assert extracted.keadm == digest_of(keadm)
    keadm.write_text(f"#!/bin/sh\ntouch {host.root}/called\n")
    assert "is not the keadm of the image that was checked" in reason_of(
        upgrade(host, "image-keadm", extracted.program), host
    )
    assert not (host.root / "called").exists()


def test_host_stays_locked_while_the_provider_runs(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    go = "touch {0}/began; while [ ! -e {0}/go ]; do sleep 0.05; done"
    host = offered(edge)
    script = KEADM.format(root=host.root, version=NEW, manner=go.format(host.root)).encode()
    host.images.add(NEW, [{"/usr/local/bin/edgecore": program(NEW), "/usr/local/bin/keadm": script}])
    extracted = bring(host)
    tool = threading.Thread(target=upgrade, args=(host, "image-keadm", extracted.program))
    tool.start()
    try:
        wait_until((host.root / "began").exists, "the image's keadm at work")
        holder = current_holder(host.layout.lock)
        assert holder
        assert (holder.job, holder.uid, holder.step) == ("north", UID, "Upgrade")
        with pytest.raises(Busy, match="job north, attempt 0"), take_lock(host.layout.lock, Holder()):
            pass
    finally:
        (host.root / "go").touch()
        tool.join(20)
    assert host.runs() == NEW


def test_custom_provider_can_supply_the_binary(edge: Make, tmp_path: Path) -> None:
    new = tmp_path / "elsewhere"
    new.write_bytes(program(NEW))
    new.chmod(0o755)
    mine = Provider(run=("/bin/cp", str(new), "{executable}"), image=False)
    host = edge(providers={"copy": mine})
    record = upgrade(host, "copy", "")
    assert record.result
    assert record.result.step == "Upgrade"
    assert record.plan.new_digest == digest_of(new), "known as soon as it is there"
    assert host.runs() == NEW


def test_hanging_provider_is_killed(edge: Make) -> None:
    mine = Provider(run=("/bin/sh", "-c", "echo waiting for godot; sleep 60"), image=False, timeout=Duration(0.3))
    host = edge(providers={"wait": mine})
    assert reason_of(upgrade(host, "wait", ""), host) == 'wait timed out after 0.3 s: "waiting for godot"'


@pytest.mark.parametrize("run", [("/nowhere/tool",), ("nowhere", "x")])
def test_missing_provider_executable_is_reported(edge: Make, run: tuple[str, ...]) -> None:
    host = edge(providers={"mine": Provider(run=run, image=False)})
    assert "cannot be run: no such executable file" in reason_of(upgrade(host, "mine", ""), host)
    assert host.starts() == [OLD], "the service was not stopped"


def test_unconfigured_provider_is_reported(edge: Make) -> None:
    host = edge()
    assert "upgradeTool 'gone' is no longer configured on this host" in reason_of(upgrade(host, "gone", ""), host)


async def test_agent_runs_a_custom_provider(edge: Make, tmp_path: Path) -> None:
    """The provider needs no image, so the Check step contacts no image source."""
    new = tmp_path / "elsewhere"
    new.write_bytes(program(NEW))
    new.chmod(0o755)
    mine = Provider(run=("/bin/cp", str(new), "{executable}"), image=False)
    host = edge(providers={"copy": mine})
    async with alone(upgrader(host), name="upgrader") as peers:
        for step in ("Check", "BackUp", "Upgrade"):
            ended = await done(peers, step, upgrade_tool="copy", image="nowhere.example/none")
            assert ended.ok, ended
    assert host.runs() == NEW


async def test_agent_runs_the_image_keadm(edge: Make) -> None:
    host = offered(edge)
    async with alone(upgrader(host), name="upgrader") as peers:
        for step in ("Check", "BackUp", "Upgrade"):
            ended = await done(peers, step, upgrade_tool="image-keadm")
            assert ended.ok, ended
    assert (host.root / "called").read_text().startswith("upgrade edge --force --toVersion v1.23.0 --image ")
    assert host.runs() == NEW


def test_unknown_provider_error_lists_the_known_ones() -> None:
    failure = check_tool("bash", ("mine",))
    assert failure
    assert failure.reason == "upgradeTool 'bash' is not configured on this host; available: keadm, image-keadm, mine"
    assert [check_tool(known, ("mine",)) for known in ("keadm", "image-keadm", "mine")] == [None] * 3


@pytest.mark.parametrize(
    ("run", "argv"),
    [
        (("a", "--image", "{image}", "--v={version}"), ("a", "--image", "{version}; rm -rf /", "--v=v1.2.3")),
        (("a", "--empty", "{empty}", "b"), ("a", "b")),
        (("a", "{empty}", ""), ("a", "")),
        (("a", "{other}", "{", "}", "{version"), ("a", "{other}", "{", "}", "{version")),
    ],
)
def test_placeholders_are_substituted_once_per_argument(run: tuple[str, ...], argv: tuple[str, ...]) -> None:
    places = {"version": "v1.2.3", "image": "{version}; rm -rf /", "empty": ""}
    assert argv_of(Provider(run=run), places) == argv


def test_lent_lock_is_restored_and_leaves_no_files(tmp_path: Path) -> None:
    lock = tmp_path / "idempotency_record"
    with take_lock(lock, Holder(job="north", uid="a")):
        with lend_lock(lock):
            assert not lock.exists()
            lock.write_text("a KubeEdge's keadm that was killed")
            assert (current_holder(lock) or Holder()).job == "north"
        assert (current_holder(lock) or Holder()).job == "north"
    assert current_holder(lock) is None
    assert list(tmp_path.iterdir()) == []
    (tmp_path / "idempotency_record.lent").write_text("of a tool that was killed")
    with take_lock(lock, Holder()):
        pass
    assert list(tmp_path.iterdir()) == []


def test_provider_settings_survive_the_request_encoding(edge: Make) -> None:
    host = edge()
    config = msgspec.structs.replace(host.config, providers={"k3s": Provider(run=("/opt/k3s-up", "{version}"))})
    assert from_json(bytes(settings_of(config))).providers["k3s"].timeout == Duration(600)


def owned(root: Path) -> tuple[MemoryHost, Plan]:
    """Return a host and plan with a custom provider that installs the binary and logs each run to `called`."""
    host = MemoryHost(root)
    command = f"echo >> {root}/called; echo '{NEW} good' > {host.layout.executable}"
    mine = Provider(run=("/bin/sh", "-c", command), image=False)
    host.config = msgspec.structs.replace(host.config, providers={"mine": mine})
    host.files.directory(host.layout.etc)
    return host, msgspec.structs.replace(host.plan(), tool="mine", new_digest="")


def interrupted(root: Path, lies: str) -> tuple[MemoryHost, Path]:
    """Simulate a power loss during the swap that leaves `lies` as the binary. Return the host and the run log."""
    host, plan = owned(root)

    class Cut(Executor):
        def save(self) -> None:
            super().save()
            if self.record.phase is Phase.SWAP:
                raise Killed

    with pytest.raises(Killed):
        Cut(host, KEY, Record(plan=plan), workflow_of).run()
    host.layout.executable.write_text(lies)
    host.memory.running = ""
    return host, root / "called"


@pytest.mark.parametrize(("lies", "step"), [(f"{OLD} good", "Upgrade"), (f"{NEW} go", "RollBack"), ("", "RollBack")])
def test_boot_recovers_from_a_partial_provider_write(
    tmp_path: Path, lies: str, step: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The provider must not run during boot, because it may need services that are not up yet."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    host, outcome = interrupted(tmp_path, lies)
    assert at_boot(host) == 0
    assert not outcome.exists()
    assert host.layout.executable.read_text() == f"{OLD} good", "whole, before the boot starts it"
    host.memory.boot()
    record = load_record(host.layout, KEY)
    assert record
    with take_lock(host.layout.lock, Holder()):
        result = executor_of(host, KEY, record).run()
    assert (result.step, result.ok) == (step, True)
    assert outcome.exists() == (step == "Upgrade")
    assert host.memory.running == (NEW if step == "Upgrade" else OLD)


def assert_durable_before_it_counts(host: MemoryHost) -> None:
    """Assert that the sync precedes the record, or a power loss could destroy a binary reported as good."""
    steps = host.disk.steps
    between = steps[steps.index("sync all") : steps.index("start edgecore")]
    assert f"rename {KEY}.json" in between, "the record says afterwards that it is there"


def test_provider_writes_are_synced_before_the_record(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.fsync", lambda _: None)
    host, plan = owned(tmp_path)
    with take_lock(host.layout.lock, Holder()):
        result = executor_of(host, KEY, Record(plan=plan)).run()
    assert (result.step, result.ok) == ("Upgrade", True), result
    assert_durable_before_it_counts(host)


def test_provider_writes_are_synced_after_a_keadm_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.fsync", lambda _: None)
    host, _ = interrupted(tmp_path, f"{NEW} good")
    record = load_record(host.layout, KEY)
    assert record
    plan = msgspec.structs.replace(record.plan, new_digest=host.program.digest())
    host.disk.steps.clear()
    result = executor_of(host, KEY, msgspec.structs.replace(record, plan=plan)).run()
    assert (result.step, result.ok) == ("Upgrade", True), result
    assert_durable_before_it_counts(host)


def test_missing_binary_is_not_complete(tmp_path: Path) -> None:
    host, _ = interrupted(tmp_path, f"{OLD} good")
    record = load_record(host.layout, KEY)
    assert is_complete(host, record)
    host.layout.executable.unlink()
    assert not is_complete(host, record)


async def test_only_the_image_keadm_provider_needs_keadm_in_the_image(edge: Make) -> None:
    host = edge()
    host.images.add(NEW, [{"/usr/local/bin/edgecore": program(NEW)}])
    async with alone(upgrader(host), name="upgrader") as peers:
        refused = await done(peers, "Check", upgrade_tool="image-keadm")
        assert (refused.ok, refused.code) == (False, "CheckFailed")
        assert refused.reason == "upgradeTool is image-keadm, and the image has no /usr/local/bin/keadm"
        assert (await done(peers, "Check")).ok


def test_restaging_removes_the_previous_images_keadm(edge: Make) -> None:
    host = offered(edge)
    assert bring(host).keadm
    host.images.add(NEW, [{"/usr/local/bin/edgecore": program(NEW)}])
    assert bring(host).keadm == ""
    assert not (host.layout.upgrade(NEW) / "keadm").exists()
