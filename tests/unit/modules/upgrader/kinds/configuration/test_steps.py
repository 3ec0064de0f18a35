"""A ConfigUpdateJob's steps on a host in a directory, with the real module and real keadm processes."""

import pytest
from msgspec.structs import replace

from beehive.messages.host import Inspect, StepDone
from beehive.messages.tasks import TaskSpec
from modules.upgrader.attempt.record import all_records
from tests.support.fakes.edge_host import NEW, OLD, program
from tests.support.fakes.peers import alone
from tests.support.upgrader.configuration import FILE, HEARTBEAT, READS, configured, step, task, updated
from tests.support.upgrader.driver import Make, done, upgrader
from tests.support.upgrader.keadm import keadm

GOOD, BAD = {HEARTBEAT: "30"}, {HEARTBEAT: "0"}
CHANGED = FILE.replace("15", "30")


async def test_update_restarts_once_and_a_rollback_job_takes_it_back(edge: Make) -> None:
    host = edge()
    path, starts = configured(host), len(host.starts())
    async with alone(upgrader(host)) as peers:
        assert (await step(peers, "Check", GOOD)).changes == (f"{HEARTBEAT}: 15 -> 30 [edgecore.yaml]",)
        assert (await updated(peers, GOOD)).ok
        assert (await updated(peers, GOOD)).ok, "an agent that lost its journal gets the same outcome"
        assert (path.read_text(), path.stat().st_mode & 0o777, len(host.starts())) == (CHANGED, 0o640, starts + 1)
        ran = task("Upgrade", GOOD)
        seen = await peers.ask(Inspect(uid=ran.uid, attempt=0, version="", work=ran.spec.work), 30)
        assert (seen.complete, seen.verdict and seen.verdict.ok) == (True, True)
        assert (await updated(peers, GOOD, job="again")).code == "Unchanged"
        assert len(host.starts()) == starts + 1
        assert (await updated(peers, GOOD, job="back", restores="tune")).ok
        assert "no record of a change by job other" in (await updated(peers, GOOD, job="x", restores="other")).reason
    assert (path.read_text(), len(host.starts())) == (FILE, starts + 2)
    assert not host.layout.report.exists(), "EdgeCore would take it for the report of an upgrade"
    assert not all_records(host.layout), "rollouts would take it for an installation"


async def test_mistyped_field_touches_nothing(edge: Make) -> None:
    host = edge()
    path, starts = configured(host), host.starts()
    async with alone(upgrader(host)) as peers:
        ended = await updated(peers, {**GOOD, "modules.edgeHub.projectId": "x"})
    assert (ended.step, ended.code) == ("Check", "CheckFailed")
    assert ended.reason.endswith("the nearest is modules.edgeHub.projectID")
    assert (path.read_text(), host.starts()) == (FILE, starts)


async def test_bad_configuration_is_rolled_back_and_the_database_is_left_alone(edge: Make) -> None:
    host = edge()
    path = configured(host)
    async with alone(upgrader(host)) as peers:
        ended = await updated(peers, BAD)
    assert (ended.code, ended.log[-1]) == ("RolledBack", "invalid setting")
    assert ended.reason.startswith(f"with the new configuration, {OLD} exited with code 1")
    assert (path.read_text(), host.runs(), host.layout.database.read_text()) == (FILE, OLD, "9\n")


async def test_edits_by_hand_survive_the_update_and_the_clouds_rollback(edge: Make) -> None:
    host = edge()
    path = configured(host)
    async with alone(upgrader(host)) as peers:
        assert [(await step(peers, name, GOOD)).ok for name in ("Check", "BackUp")] == [True, True]
        path.write_text(FILE + "first: 1\n")
        assert (await step(peers, "Upgrade", GOOD)).ok
        assert path.read_text() == CHANGED + "first: 1\n"
        path.write_text(path.read_text() + "second: 2\n")
        ended = await step(peers, "RollBack", GOOD, revert=True)
    assert (ended.ok, ended.code) == (True, "RolledBack")
    assert (path.read_text(), host.runs()) == (FILE + "first: 1\nsecond: 2\n", OLD)


@pytest.mark.parametrize("edit", ["broken: true\n", "broken: [\n"])
@pytest.mark.exhaustive
async def test_edit_that_breaks_the_rollback_is_set_aside(edge: Make, edit: str) -> None:
    host = edge()
    path = configured(host)
    async with alone(upgrader(host)) as peers:
        assert (await updated(peers, GOOD)).ok
        path.write_text(CHANGED + edit)
        ended = await step(peers, "RollBack", GOOD, revert=True)
    (kept,) = host.layout.config_copies.glob("*.edited")
    assert (ended.code, path.read_text(), host.runs(), kept.read_text()) == ("RolledBack", FILE, OLD, CHANGED + edit)
    assert "an edited file is kept as" in ended.reason


async def test_rollback_job_after_an_upgrade_keeps_the_version_and_what_it_wrote(edge: Make) -> None:
    host = edge(program(NEW, manner=f'grep -q Version "$2" || echo "edgecoreVersion: {NEW}" >> "$2"; {READS}'))
    path = configured(host)
    async with alone(upgrader(host)) as peers:
        assert (await updated(peers, GOOD)).ok
        assert [(await done(peers, name)).ok for name in ("Check", "BackUp", "Upgrade")] == [True] * 3
        assert (await updated(peers, GOOD, job="back", restores="tune")).ok
    assert (path.read_text(), host.runs()) == (f"{FILE}edgecoreVersion: {NEW}\n", NEW)


async def test_update_whose_record_is_lost_is_rolled_back(edge: Make) -> None:
    host = edge()
    path = configured(host)
    async with alone(upgrader(host)) as peers:
        assert (await updated(peers, GOOD)).ok
        host.host.services.stop(host.host.tool_unit(task("Upgrade", GOOD).uid, 0))
        next(host.layout.records.glob("*.json")).write_text("{")
        ended = await updated(peers, GOOD)
    assert (ended.code, path.read_text()) == ("RolledBack", FILE)
    assert "unverified" in ended.reason


async def test_rollback_of_what_never_began_changes_nothing(edge: Make) -> None:
    host = edge()
    path, starts = configured(host), host.starts()
    async with alone(upgrader(host)) as peers:
        assert (await step(peers, "RollBack", GOOD)).code == "RolledBack"
        assert (await step(peers, "RollBack", GOOD, revert=True)).code == "RollbackFailed"
    assert (path.read_text(), host.starts()) == (FILE, starts)


async def test_damaged_backup_is_not_restored(edge: Make) -> None:
    host = edge()
    path = configured(host)
    async with alone(upgrader(host)) as peers:
        assert (await updated(peers, GOOD)).ok
        next(host.layout.config_copies.glob("*.before")).write_text("modu")
        ended = await step(peers, "RollBack", GOOD, revert=True)
    assert (ended.code, path.read_text(), host.runs()) == ("RollbackFailed", CHANGED, OLD)


async def test_rollback_of_an_upgrade_names_the_later_setting_that_it_keeps(edge: Make) -> None:
    host = edge(program(NEW, manner=READS))
    path = configured(host)
    async with alone(upgrader(host)) as peers:
        assert [(await done(peers, name)).ok for name in ("Check", "BackUp", "Upgrade")] == [True] * 3
        assert (await updated(peers, GOOD)).changes == (f"{HEARTBEAT}: 15 -> 30 [edgecore.yaml]",)
        await peers.send(replace(task("Upgrade", {}, job="back"), spec=TaskSpec(version=OLD, image="", rollback=True)))
        ended = await peers.receive(StepDone, 60)
    assert (ended.ok, path.read_text(), host.runs()) == (True, CHANGED, OLD)
    assert ended.reason.startswith(f"kept later settings: {HEARTBEAT}")


def test_dry_run_shows_each_field_and_touches_nothing(edge: Make, capsys) -> None:
    host = edge()
    path, starts = configured(host), host.starts()
    command = ("config-update", "edge", "--set", f"{HEARTBEAT}=30", "--set", "modules.edgeHub.token=hunter2")
    assert (keadm(host, *command, "--dry-run"), keadm(host, *command)) == (0, 2)
    printed = capsys.readouterr().out
    assert f"{HEARTBEAT}: 15 -> 30 [edgecore.yaml]" in printed
    assert "token: (not set) -> [hidden] [default -> edgecore.yaml]" in printed
    assert (path.read_text(), host.starts()) == (FILE, starts)
