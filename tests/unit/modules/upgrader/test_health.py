"""Tests that a reported success means a working version: probes, preflight, damaged state and requested rollbacks."""

import errno
import os
import shutil
import signal

import anyio.to_thread
import pytest
from msgspec.structs import replace

from beehive.config import Duration
from beehive.errors import RejectedError
from beehive.messages.host import StepDone
from modules.clients.file_digests import digest_of
from modules.upgrader.attempt import executor, inspection
from modules.upgrader.attempt import runner as keadm_runner
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, load_record, save_record
from modules.upgrader.attempt.request import AttemptRequest, load_request, settings_of, write_request
from modules.upgrader.attempt.verify import baseline
from modules.upgrader.config import Probe, Probing, Provider, Target
from modules.upgrader.keadm.attempts import executor_of, run_request
from modules.upgrader.versions import planning
from tests.support.fakes.edge_host import NEW, OLD, SCRIPT, program
from tests.support.fakes.memory_host import KUBELET, Killed, MemoryHost
from tests.support.fakes.peers import alone
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.driver import UID, after_exit, done, look, run_step, upgrader

MIGRATES = 'echo 8 > "$database"'
PROBING = Probing(timeout=Duration(1), period=Duration(0.02), failure_threshold=2)


def probed(edge, tmp_path, manner, **settings):
    """Return a host whose old version is healthy once it has started, and whose new version runs `manner`."""
    flag = tmp_path / "healthy"
    probes = (Probe(name="ready", command=("test", "-e", str(flag))), Probe(name="broken", command=("false",)))
    new = program(NEW, manner=manner.replace("FLAG", str(flag)))
    host = edge(new, target=replace(SCRIPT, probes=probes), probing=PROBING, **settings)
    host.host.services.stop(host.host.service)
    host.install(program(OLD, manner=f"sleep 0.2; touch {flag}"))
    host.start()
    return host


async def upgraded(peers, **spec):
    for step in ("Check", "BackUp"):
        ended = await done(peers, step, **spec)
        assert ended.ok, ended
    return await done(peers, "Upgrade", **spec)


async def reverted(peers, **spec):
    await peers.send(replace(run_step("RollBack", **spec), revert=True))
    return await peers.receive(StepDone, 60)


# ---- Probes ---------------------------------------------------------------------------------------------------------


async def test_probe_that_already_failed_is_reported_and_ignored(edge, tmp_path):
    host = probed(edge, tmp_path, ":")
    async with alone(upgrader(host)) as peers:
        ended = await upgraded(peers)
    assert ended.ok
    assert ended.reason.startswith("ignored probes that already failed before: broken;")


@pytest.mark.parametrize("fault", ["missing", "not executable", "no interpreter", "missing behind a shell"])
async def test_probe_that_cannot_be_run_fails_the_check_and_stops_keadm(edge, tmp_path, fault):
    script = tmp_path / "probe"
    if "missing" not in fault:
        script.write_text("#!/absent\n")
        script.chmod(0o644 if fault == "not executable" else 0o755)
    command = ("sh", "-c", str(script)) if "shell" in fault else (str(script),)
    host = edge(target=replace(SCRIPT, probes=(Probe(name="ready", command=command),)), probing=PROBING)
    async with alone(upgrader(host)) as peers:
        ended = await done(peers, "Check")
    assert (ended.code, ended.reason.startswith("probe ready cannot be run: ")) == ("CheckFailed", True)
    with pytest.raises(RejectedError, match="probe ready cannot be run"):
        baseline(host.host, wait=True)


async def test_probe_that_cannot_be_run_blocks_neither_a_repair_nor_a_rollback(edge):
    host = edge(target=replace(SCRIPT, probes=(Probe(command=("/absent",)),)), probing=PROBING)
    host.host.services.stop(host.host.service)
    async with alone(upgrader(host)) as peers:
        for spec in ({}, BACK):
            ended = await upgraded(peers, **spec)
            assert (ended.ok, "already failed before: absent" in ended.reason) == (True, True)


async def test_version_that_stops_passing_during_the_soak_is_rolled_back(edge, tmp_path):
    host = probed(edge, tmp_path, f"{MIGRATES}; sleep 0.7; rm FLAG", soak=1.5)
    async with alone(upgrader(host)) as peers:
        ended = await upgraded(peers)
    assert (ended.code, host.runs(), host.layout.database.read_text()) == ("RolledBack", OLD, "7")
    assert ended.reason.startswith(f"{NEW} failed probe ready 2 times in a row: exited with code 1")


def test_version_that_never_serves_is_rolled_back_and_the_limit_is_named(tmp_path):
    host = MemoryHost(tmp_path, f"{NEW} deaf")
    result = executor_of(host, "6b1f-0", host.record()).run()
    assert (result.code, host.memory.running) == ("RolledBack", OLD)
    assert (
        result.reason == f"{NEW} did not pass probe healthz within upgrader.probing.timeout (0 s): Connection refused"
    )


def test_restored_version_must_pass_the_same_probes(tmp_path, monkeypatch):
    host = MemoryHost(tmp_path, f"{NEW} deaf")
    boot = host.memory.boot
    monkeypatch.setattr(host.memory, "boot", lambda: (boot(), setattr(host.memory, "serving", False)))
    result = executor_of(host, "6b1f-0", host.record()).run()
    assert result.code == "RollbackFailed"
    assert f"rollback failed: {OLD} did not pass probe healthz" in result.reason


def test_baseline_waits_for_a_service_that_has_just_started(edge, tmp_path):
    host = probed(edge, tmp_path, ":")
    host.host.config = replace(host.host.config, probing=replace(PROBING, timeout=Duration(2)))
    passing, ignored = baseline(host.host, wait=True)
    assert ([probe.name for probe in passing], ignored) == (["ready"], ("broken",))


def test_program_is_neither_copied_nor_read_while_the_service_is_down(tmp_path, monkeypatch):
    host = MemoryHost(tmp_path)
    monkeypatch.setattr(
        "modules.upgrader.host.program.target.digest_of", lambda path: host.disk.steps.append("read") or digest_of(path)
    )
    assert executor_of(host, "6b1f-0", host.record()).run().step == "Upgrade"
    steps = host.disk.steps
    down = steps[steps.index("stop edgecore") : steps.index("start edgecore")]
    assert "rename edgecore" in down
    assert not {"read", "copy .edgecore.new"} & set(down)


def test_target_without_a_database_is_only_restarted_wherever_keadm_is_killed(tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    whole = MemoryHost(tmp_path / "whole", target=KUBELET)
    executor_of(whole, "6b1f-0", whole.record()).run()
    steps = whole.disk.steps
    assert steps[steps.index("stop edgecore") + 1] == "start edgecore"
    for step in range(steps.index("link .edgecore.previous"), len(steps)):
        host = MemoryHost(tmp_path / str(step), target=KUBELET)
        host.disk.kill_before = step
        with pytest.raises(Killed):
            executor_of(host, "6b1f-0", host.record()).run()
        assert executor_of(host, "6b1f-0", load_record(host.layout, "6b1f-0")).run().step == "Upgrade"
        assert host.memory.starts == [OLD, NEW], steps[step]


# ---- A rollback after success ---------------------------------------------------------------------------------------


async def test_revert_restores_program_and_data_once(edge):
    host = edge(program(NEW, manner=MIGRATES))
    async with alone(upgrader(host)) as peers:
        assert (await upgraded(peers)).ok
        assert (await done(peers, "RollBack")).to_version == NEW, "without revert, the success stands"
        for _ in range(2):
            ended = await reverted(peers)
            assert (ended.ok, ended.code, ended.to_version) == (True, "RolledBack", OLD)
        assert (await after_exit(peers)).verdict.code == "RolledBack"
    assert (host.starts(), host.layout.database.read_text()) == ([OLD, NEW, OLD], "7")


async def test_success_is_withdrawn_as_soon_as_the_revert_is_requested(edge):
    host = edge()
    async with alone(upgrader(host)) as peers:
        assert (await upgraded(peers)).ok
        await after_exit(peers)
        request = load_request(host.layout, UID, 0)
        write_request(host.host.files, host.layout, replace(request, undo=True, revert=True))
        observed = await look(peers)
        assert (observed.verdict, observed.undecided) == (None, True)
        assert (await done(peers, "Upgrade")).code == "RolledBack", "an agent that lost its journal continues it"


async def test_revert_is_refused_after_the_host_has_moved_on(edge):
    host = edge()
    host.offer(program("v1.24.0"), "v1.24.0")
    async with alone(upgrader(host)) as peers:
        assert (await upgraded(peers)).ok
        assert (await upgraded(peers, attempt=1, version="v1.24.0")).ok
        ended = await reverted(peers)
        assert (ended.ok, ended.code) == (False, "RollbackFailed")
        assert "the host has since moved to v1.24.0; nothing was changed" in ended.reason
        assert (await after_exit(peers)).verdict.code == "RollbackFailed"
    assert host.starts() == [OLD, NEW, "v1.24.0"]
    assert host.layout.backup(NEW).is_dir()


# ---- A job that returns to a backup ---------------------------------------------------------------------------------

BACK = {"attempt": 1, "version": OLD, "rollback": True, "image": "not.allowed/image"}


@pytest.mark.parametrize("damage", ["none", "stopped", "unreadable"])
async def test_rollback_job_restores_the_backup_and_reports_an_upgrade(edge, damage):
    host = edge(program(NEW, manner=MIGRATES))
    async with alone(upgrader(host)) as peers:
        failed = await done(peers, "Check", **BACK | {"version": "v1.21.0"})
        assert (failed.code, failed.reason.startswith("There is no backup of v1.21.0")) == ("CheckFailed", True)
        assert (await upgraded(peers)).ok
        if damage != "none":
            host.host.services.stop(host.host.service)
        if damage == "unreadable":
            host.install(b"garbage")
        ended = await upgraded(peers, **BACK)
        assert (ended.ok, ended.code, ended.to_version) == (True, "", OLD)
        assert (host.runs(), host.layout.database.read_text()) == (OLD, "7")
        if damage == "none":
            assert (await reverted(peers, **BACK)).to_version == NEW
            assert (host.runs(), host.layout.database.read_text()) == (NEW, "8\n")


async def test_rollback_job_returns_to_the_replaced_version_if_the_backup_fails(edge):
    host = edge(program(NEW, manner=MIGRATES))
    host.host.services.stop(host.host.service)
    host.install(program(OLD, manner='[ ! -e "$state/broken" ] || exit 5'))
    host.start()
    async with alone(upgrader(host)) as peers:
        assert (await upgraded(peers)).ok
        host.layout.database.with_name("broken").touch()
        ended = await upgraded(peers, **BACK)
    assert (ended.ok, ended.code, ended.to_version, host.runs()) == (False, "RolledBack", NEW, NEW)


# ---- The running version --------------------------------------------------------------------------------------------


async def test_file_that_is_not_running_is_not_already_at_version(edge):
    host = edge()
    host.host.services.stop(host.host.service)
    host.install(program(NEW))
    async with alone(upgrader(host)) as peers:
        assert (await upgraded(peers)).ok
        assert (await done(peers, "Check", attempt=1)).code == "AlreadyAtVersion"
    assert host.runs() == NEW


@pytest.mark.parametrize(("variant", "end"), [(Variant.GOOD, NEW), (Variant.CRASHING, OLD)])
@pytest.mark.slow(reason="it compiles its programs")
async def test_program_replaced_without_a_restart_is_backed_up_from_its_process(edge, variant, end):
    new = standin(NEW, variant).read_bytes()
    host = edge(new)
    host.host.services.stop(host.host.service)
    host.install(standin(OLD).read_bytes())
    host.layout.database.unlink()
    host.start()
    host.layout.executable.unlink()
    host.install(new)
    async with alone(upgrader(host, target=Target())) as peers:
        ended = await upgraded(peers)
    assert (ended.from_version, ended.to_version, host.starts()[-1]) == (OLD, end, end)
    assert digest_of(host.layout.backup(OLD) / "edgecore") == digest_of(standin(OLD))


async def test_undecided_attempt_is_resumed_instead_of_counting_as_the_version(edge):
    host = edge()
    plan = planning.manual_upgrade(host.host, "0a", OLD, NEW, "")
    host.host.back_up(OLD)
    host.host.services.stop(host.host.service)
    host.install(program(NEW))
    host.start()
    record = Record(plan=replace(plan, new_digest=host.host.program.digest()), phase=Phase.VERIFY)
    save_record(host.host.files, host.layout, "0a-0", record)
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).code == "Busy"
        await anyio.to_thread.run_sync(wait_until, lambda: inspection.result_of(host.host, "0a", 0), "its result", 60)
        assert (await done(peers, "Check")).code == "AlreadyAtVersion"


# ---- Preflight ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("provider", "cause"),
    [
        (Provider(run=("{keadm}", "go")), "the image has no /usr/local/bin/keadm"),
        (Provider(run=("cp", "{program}", "{executable}"), image=False), "providers.mine.image must be true"),
        (Provider(run=("/absent",), image=False), "/absent cannot be run"),
        (Provider(run=("cp", "--remove-destination", "{program}", "{executable}")), ""),
    ],
)
async def test_check_requires_what_the_provider_needs_and_no_more(edge, provider, cause):
    host = edge(providers={"mine": provider})
    host.images.add(NEW, [{"/usr/local/bin/edgecore": program(NEW)}])
    async with alone(upgrader(host)) as peers:
        ended = await (done(peers, "Check", upgrade_tool="mine") if cause else upgraded(peers, upgrade_tool="mine"))
    assert (ended.code, cause in ended.reason) == ("CheckFailed" if cause else "", True), ended


# ---- Damaged state --------------------------------------------------------------------------------------------------


async def in_soak(host, peers):
    for step in ("Check", "BackUp"):
        assert (await done(peers, step)).ok
    await peers.send(run_step("Upgrade"))
    record = lambda: inspection.record_of(host.host, UID, 0)  # noqa: E731
    await anyio.to_thread.run_sync(wait_until, lambda: record() and record().phase is Phase.VERIFY, "the soak", 60)


async def test_agent_without_its_journal_reaches_the_true_outcome(edge):
    host = edge(program(NEW, manner='while [ ! -e "$state/die" ]; do sleep 0.05; done; exit 1'), soak=3)
    async with alone(upgrader(host)) as peers:
        await in_soak(host, peers)
    async with alone(upgrader(host)) as peers:
        for step in ("Check", "WaitingConfirmation", "BackUp"):
            ended = await done(peers, step, require_confirmation=True)
            assert ended.ok, ended
        assert ended.from_version == OLD
        host.layout.database.with_name("die").touch()
        assert (await done(peers, "Upgrade")).code == "RolledBack"
    assert not host.layout.backup(NEW).exists()


@pytest.mark.parametrize("loss", ["emptied", "deleted", "all state"])
@pytest.mark.exhaustive
async def test_lost_record_ends_in_a_rollback_that_names_it(edge, loss):
    host = edge(program(NEW, manner=MIGRATES), soak=60)
    async with alone(upgrader(host)) as peers:
        await in_soak(host, peers)
    await anyio.to_thread.run_sync(wait_until, lambda: host.layout.database.read_text() == "8\n", "the migration")
    unit = host.host.tool_unit(UID, 0)
    os.kill(host.host.services.status(unit).pid, signal.SIGSTOP)
    host.host.services.stop(unit)
    path = host.layout.record(f"{UID}-0")
    path.write_bytes(b"") if loss == "emptied" else path.unlink()
    if loss == "all state":
        shutil.rmtree(host.layout.requests)
    else:
        request = load_request(host.layout, UID, 0)
        quick = settings_of(replace(host.config, soak=Duration(0.1)))
        write_request(host.host.files, host.layout, replace(request, settings=quick))
    async with alone(upgrader(host, soak=Duration(0.1))) as peers:
        assert (await look(peers)).undecided
        ended = await done(peers, "Upgrade")
    assert (ended.code, host.runs(), host.layout.database.read_text()) == ("RolledBack", OLD, "7")
    assert ended.reason.startswith("keadm's record of the attempt was lost")


def full(*_):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


async def test_request_that_cannot_be_written_names_the_full_disk(edge, monkeypatch):
    host = edge()
    monkeypatch.setattr(keadm_runner, "write_request", full)
    async with alone(upgrader(host)) as peers:
        ended = await upgraded(peers)
    assert (ended.code, ended.reason) == ("RolledBack", "No space left on device; nothing was changed")
    assert host.starts() == [OLD]


def test_success_that_cannot_be_recorded_is_rolled_back(tmp_path, monkeypatch):
    host = MemoryHost(tmp_path)
    monkeypatch.setattr(executor, "_SAVE_RETRY_DELAY", 0)
    monkeypatch.setattr(executor, "save_record", lambda *a: full() if a[-1].phase is Phase.DONE else save_record(*a))
    result = executor_of(host, "6b1f-0", host.record()).run()
    assert (result.code, host.memory.running) == ("RolledBack", OLD)
    assert result.reason == "keadm's record cannot be written: No space left on device"


def test_lost_record_never_overwrites_the_backup(tmp_path):
    host = MemoryHost(tmp_path)
    plan = host.plan()
    executor_of(host, "6b1f-0", host.record()).run()
    host.layout.record("6b1f-0").unlink()
    request = AttemptRequest(
        job="north", uid="6b1f", attempt=0, from_version=OLD, to_version=NEW, digest=plan.new_digest,
        settings=settings_of(host.config),
    )  # fmt: skip
    assert run_request(host, request).code == "RolledBack"
    assert digest_of(host.layout.backup(OLD) / "edgecore") == plan.old_digest == host.program.digest()
