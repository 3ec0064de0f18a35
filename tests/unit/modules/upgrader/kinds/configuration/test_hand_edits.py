"""A rollback takes back what the upgrade did to the settings, and keeps what somebody has changed since."""

import itertools
import stat

import anyio.to_thread
import pytest
from msgspec.structs import replace

from beehive.api.nodes.installed_release import Installation
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.errors import RejectedError
from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.record import all_records
from modules.upgrader.keadm import dry_run
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.kinds.configuration.merging import merge
from modules.upgrader.presets import PRESETS
from modules.upgrader.versions import planning
from modules.upgrader.versions.restore import Restore
from tests.support.fakes import edge_host
from tests.support.fakes.memory_host import KillableFiles, Killed
from tests.support.fakes.peers import alone
from tests.support.upgrader.broker import FIRST, SECOND, THIRD, Broker, put
from tests.support.upgrader.driver import done, upgrader
from tests.support.upgrader.keadm import keadm
from tests.support.upgrader.migrations import migrating
from tests.support.upgrader.updates import run_update

CONF, YAML, PARTS = "/etc/broker/broker.conf", "/etc/broker/broker.yaml", "/etc/broker/conf.d"
OLD, NEW = "format=1\nname=a\nport=1\n", "format=2\nname=a\nport=1\n"
COLLIDING = "format=hunter2\nname=a\nport=2\n"


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr("os.sync", lambda: None)


def upgrade(host, version, content):
    with migrating(lambda: put(host.layout.config, content)):
        assert not host.upgrade(version).code
    assert host.layout.config.read_text() == content


def upgraded(root, old=OLD, new=NEW, config=CONF, **settings):
    put(root / config[1:], old)
    host = Broker(root, KillableFiles(), config=config, files=(PARTS,), config_files=(PARTS,), **settings)
    upgrade(host, SECOND, new)
    return host


def at_start(host, act):
    boot = host.memory.boot
    host.memory.boot = lambda: (boot(), act())


def named(host, code):
    record = list(all_records(host.layout).values())[-1]
    return [item for remark in record.remarks_with(code) for item in remark.items]


def copies(host):
    return [path.read_text() for path in host.layout.aside.rglob("broker.conf")]


@pytest.mark.parametrize("keeps_data", [True, False])
@pytest.mark.parametrize(
    ("config", "old", "new", "edited", "wanted"),
    [
        (CONF, OLD, OLD, "other\n", "other\n"),
        (CONF, OLD, NEW, "format=2\nname=b\nport=1\nmore=1\n", "format=1\nname=b\nport=1\nmore=1\n"),
        (YAML, "# mine\na: 1\nb: 1\nc: 1\n", "{c: 1, b: 1, a: 2}", "{b: 2, a: 2}", "# mine\na: 1\nb: 2\n"),
    ],
)
def test_edit_is_kept_and_the_upgrades_change_is_not(tmp_path, config, old, new, edited, wanted, keeps_data):
    host = upgraded(tmp_path, old, new, config)
    put(host.layout.config, edited)
    steps = dry_run.rollback(host, FIRST, keeps_data=keeps_data)

    host.roll_back(keeps_data=keeps_data)

    assert (host.memory.running, host.layout.config.read_text()) == (FIRST, wanted)
    assert (named(host, RemarkCode.SETTINGS_KEPT), named(host, RemarkCode.REWOUND)) == ([config], [])
    assert f"keep the edits in {config}, if {FIRST} works with them" in steps


def test_added_and_deleted_files_stay_so_and_no_secret_becomes_more_readable(tmp_path):
    deleted = put(tmp_path / PARTS[1:] / "guest", "guest")
    host = upgraded(tmp_path)
    deleted.unlink()
    added = put(tmp_path / PARTS[1:] / "site/login", "secret")
    added.chmod(0o640)
    added.parent.chmod(0o750)
    put(host.layout.config, f"{NEW}password=secret\n").chmod(0o600)

    host.roll_back(keeps_data=True)

    assert (deleted.exists(), added.read_text()) == (False, "secret")
    modes = [stat.S_IMODE(path.stat().st_mode) for path in (added, added.parent, host.layout.config)]
    assert modes == [0o640, 0o750, 0o600]
    assert stat.S_IMODE(host.layout.config_copies.stat().st_mode) == 0o700


def test_edit_is_left_out_if_the_old_version_does_not_start_with_it(tmp_path):
    host = upgraded(tmp_path)
    put(host.layout.config, f"{NEW}modern=1\n")
    at_start(host, lambda: "modern" in host.layout.config.read_text() and setattr(host.memory, "running", ""))

    host.roll_back(keeps_data=True)

    assert (host.memory.running, host.layout.config.read_text()) == (FIRST, OLD)
    assert (named(host, RemarkCode.SETTINGS_UNDONE), named(host, RemarkCode.SETTINGS_KEPT)) == ([CONF], [])
    assert f"{NEW}modern=1\n" in copies(host)


def test_rollback_that_fails_either_way_leaves_the_edited_file(tmp_path):
    host = upgraded(tmp_path)
    put(host.layout.config, f"{NEW}more=1\n")
    at_start(host, lambda: host.installed() == FIRST and setattr(host.memory, "running", ""))

    host.roll_back(keeps_data=True)

    assert (host.memory.running, host.layout.config.read_text()) == (SECOND, f"{NEW}more=1\n")
    assert not named(host, RemarkCode.SETTINGS_UNDONE)


def test_colliding_edit_refuses_a_person_once_and_before_the_stop(tmp_path):
    host = upgraded(tmp_path)
    put(host.layout.config, COLLIDING)
    with pytest.raises(RejectedError, match="a second time"):
        dry_run.rollback(host, FIRST, keeps_data=True)

    refused = host.roll_back(keeps_data=True, operation=Operation.ROLLBACK_JOB)
    starts = list(host.memory.starts)
    host.roll_back(keeps_data=True)

    assert starts == [FIRST, SECOND]
    assert (CONF in refused.reason, "a second time" in refused.reason, "hunter2" in refused.reason) == (1, 1, 0)
    assert (host.memory.running, host.layout.config.read_text()) == (FIRST, "format=1\nname=a\nport=2\n")
    assert (named(host, RemarkCode.REWOUND), copies(host)) == ([CONF], [COLLIDING])


def test_another_colliding_edit_is_refused_again(tmp_path):
    host = upgraded(tmp_path)
    for content in (COLLIDING, "format=4\n"):
        put(host.layout.config, content)
        assert "a second time" in host.roll_back(keeps_data=True).reason


@pytest.mark.parametrize("is_down", [True, False])
def test_host_that_is_down_and_on_failure_go_back_and_name_the_copy(tmp_path, is_down):
    host = upgraded(tmp_path)
    put(host.layout.config, COLLIDING)
    host.memory.running = "" if is_down else SECOND

    host.roll_back(keeps_data=True, origin=None if is_down else Installation(rollout="north", rollback=True))

    assert (host.memory.running, named(host, RemarkCode.REWOUND), copies(host)) == (FIRST, [CONF], [COLLIDING])


def test_service_that_rewrites_its_settings_needs_no_person(tmp_path):
    host = Broker(tmp_path, config=CONF)
    put(host.layout.config, "run=0\n")
    runs = itertools.count(1)
    at_start(host, lambda: host.installed() == SECOND and put(host.layout.config, f"run={next(runs)}\n"))
    host.upgrade()
    host.memory.boot()

    host.roll_back(keeps_data=True)

    assert (host.memory.running, host.layout.config.read_text()) == (FIRST, "run=0\n")


def test_host_without_a_snapshot_goes_back_and_names_what_it_replaces(tmp_path):
    host = upgraded(tmp_path)
    next(host.layout.config_copies.glob("*.verified")).unlink()
    put(host.layout.config, COLLIDING)

    host.roll_back(keeps_data=False)

    assert (host.layout.config.read_text(), named(host, RemarkCode.REWOUND)) == (OLD, [CONF])


@pytest.mark.parametrize(("way", "number"), [([FIRST], 1), ([SECOND], 2), ([FIRST, FIRST], 1)])
def test_edits_between_several_upgrades_are_kept(tmp_path, way, number):
    host = upgraded(tmp_path)
    put(host.layout.config, "format=2\nname=b\nport=1\n")
    upgrade(host, THIRD, "format=3\nname=b\nport=1\n")
    put(host.layout.config, "format=3\nname=b\nport=2\n")

    for version in way:  # A second rollback to one version restores its data.
        host.roll_back(version, keeps_data=version != host.installed())

    assert (host.memory.running, host.layout.config.read_text()) == (way[-1], f"format={number}\nname=b\nport=2\n")


@pytest.mark.parametrize(
    ("name", "verified", "edited", "older", "wanted"),
    [
        ("a.conf", b"new", b"mine", None, None),
        ("a.conf", None, b"mine", b"old", b"old"),
        ("a.bin", b"\0\n2\nx", b"\0\n2\ny", b"\0\n1\nx", b"\0\n1\nx"),
        ("a.conf", b"a\nx\ny\nb", b"a\nx\nmine\ny\nb", b"a\nb", b"a\nb"),
        ("a.yaml", b"a: {b: 1}", b"a: {b: 2}", b"a: 1", b"a: 1"),
        ("a.json", b'{"a": 2, "b": 1}', b'{"a": 3, "b": 2}', b'{"a": 1, "b": 1}', b'{"a": 1, "b": 2}\n'),
    ],
)
def test_edit_of_what_the_upgrade_has_changed_collides(name, verified, edited, older, wanted):
    assert merge(name, verified, edited, older, today=edited, adds_defaults=False) == (wanted, False)


def test_edit_of_a_default_that_edgecore_has_written_out_is_kept():
    merged = merge("a.yaml", b"a: 1\nb: 15\n", b"a: 1\nb: 20\n", b"a: 1\n", today=None, adds_defaults=True)
    assert merged == (b"a: 1\nb: 20\n", True)


def test_old_kubelet_keeps_an_edit_but_never_gets_the_flags_of_a_later_kubeadm(tmp_path):
    flags = put(tmp_path / "var/lib/kubelet/kubeadm-flags.env", "--old")
    defaults = put(tmp_path / "etc/default/kubelet", "ARGS=")
    host = Broker(tmp_path, preset="kubelet", files=PRESETS["kubelet"].target.files)
    host.upgrade()
    put(flags, "--new")
    put(defaults, "ARGS=--node-ip=192.0.2.1")

    host.roll_back(keeps_data=True)

    assert (flags.read_text(), defaults.read_text()) == ("--old", "ARGS=--node-ip=192.0.2.1")
    assert named(host, RemarkCode.REWOUND) == ["/var/lib/kubelet/kubeadm-flags.env"]


@pytest.mark.parametrize(("edit", "wanted"), [("b: 2", "a: 3\nb: 2\n"), ("b: modern", "a: 3\nb: 1\n")])
def test_field_of_a_job_never_collides_and_outlasts_an_edit_that_fails(tmp_path, edit, wanted):
    host = upgraded(tmp_path, "a: 1\nb: 1\n", "a: 2\nb: 1\n", YAML, config_fields=("*",))
    assert not run_update(host, {"a": "3"})[0].code
    put(host.layout.config, f"a: 3\n{edit}\n")
    at_start(host, lambda: "modern" in host.layout.config.read_text() and setattr(host.memory, "running", ""))

    host.roll_back(keeps_data=True)

    assert (host.memory.running, host.layout.config.read_text()) == (FIRST, wanted)


def edgecore_with_edits(edge):
    """Return a host whose upgrade has changed `a`, and on which somebody has then changed `a` and `b`."""
    host = edge(edge_host.program(edge_host.NEW))
    put(host.layout.config, "a: 1\nb: 1\n")
    host.offer(edge_host.program(edge_host.NEW, manner=f"sed -i 's/a: 1/a: 2/' {host.layout.config}"))
    assert keadm(host, "upgrade", "edge", "--toVersion", edge_host.NEW, "--force") == 0
    put(host.layout.config, "a: 3\nb: 2\n")
    return host


def test_command_line_refuses_once_and_then_names_the_copy(edge, capsys):
    host = edgecore_with_edits(edge)

    assert keadm(host, "rollback", "edge", "--dry-run") == 1
    assert keadm(host, "rollback", "edge") == 1
    assert "roll back a second time" in capsys.readouterr().err
    assert host.starts() == [edge_host.OLD, edge_host.NEW]
    assert keadm(host, "rollback", "edge") == 0

    assert (host.runs(), host.layout.config.read_text()) == (edge_host.OLD, "a: 1\nb: 2\n")
    printed = "".join(capsys.readouterr())
    assert "rewound as configuration: /etc/kubeedge/config/edgecore.yaml" in printed
    assert "replaced files are in" in printed


async def test_check_refuses_one_job_however_often_it_asks_and_lets_the_next_go_back(edge):
    host = await anyio.to_thread.run_sync(edgecore_with_edits, edge)
    spec = {"version": edge_host.OLD, "rollback_keeping_data": True}

    async with alone(upgrader(host)) as peers:
        automatic = await done(peers, "Check", uid="a", origin=Installation(rollout="north", rollback=True), **spec)
        refused = [await done(peers, "Check", uid="b", **spec) for _ in range(2)]
        passed = [await done(peers, step, uid="c", **spec) for step in ("Check", "BackUp", "Upgrade")]

    assert automatic.ok
    assert [(step.ok, "a second time" in step.reason) for step in refused] == [(False, True)] * 2
    assert "rewound as configuration" in passed[0].reason
    assert (host.runs(), host.layout.config.read_text()) == (edge_host.OLD, "a: 1\nb: 2\n")


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
def test_keadm_may_be_killed_at_any_step(tmp_path):
    for step in itertools.count():
        host = upgraded(tmp_path / str(step))
        put(host.layout.config, f"{NEW}more=1\n")
        plan = replace(planning.rollback(host, "back", SECOND, FIRST), keeps_data=True)
        host.files.kill_before = len(host.files.steps) + step
        try:
            run_attempt(host, plan)
        except Killed:
            run_attempt(host, plan)
            assert (host.memory.running, host.layout.config.read_text()) == (FIRST, f"{OLD}more=1\n")
        else:
            break
    assert step > 30


@pytest.mark.parametrize("is_written", [False, True])
def test_file_that_the_restore_leaves_is_not_replaced_by_its_earlier_copy(tmp_path, monkeypatch, is_written):
    upgraded(tmp_path)
    joined = put(tmp_path / "etc/shared/peers", "a\n")
    paths = (PARTS, "/etc/shared")
    host = Broker(tmp_path, KillableFiles(), config=CONF, files=paths, config_files=paths)
    put(host.layout.config, f"{NEW}more=1\n")
    inode, restore = joined.stat().st_ino, Restore.run

    def while_another_process_writes(self, **options):
        restore(self, **options)
        if is_written:
            joined.write_text("a\nb\n")

    monkeypatch.setattr(Restore, "run", while_another_process_writes)
    with joined.open():  # The inode's number cannot be used again while the file is open.
        host.roll_back(keeps_data=True)

    assert (joined.read_text(), joined.stat().st_ino) == ("a\nb\n" if is_written else "a\n", inode)
    assert (host.memory.running, host.layout.config.read_text()) == (FIRST, f"{OLD}more=1\n")
    assert not named(host, RemarkCode.SETTINGS_UNDONE)
