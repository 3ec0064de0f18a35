"""Targets with `install: package`, on booted hosts with real apt and dpkg, or real dnf and rpm."""

import functools
import re

import pytest

from beehive.api.nodes.installed_release import Installation
from tests.support.hosts.edge import NEW, OLD, PYTHON
from tests.support.hosts.packages import (
    CONFIG,
    FAIL,
    IMAGES,
    LIBRARY,
    MOVED,
    PAUSE,
    PAUSED,
    PROGRAM,
    REPOSITORY,
    SCRIPTS_LOG,
    SLOW,
    DebHost,
    RpmHost,
    give_job,
    results,
)
from tests.support.servers.images import OciLayout
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until

BAD, AGENT, IMAGE = "v1.24.0", "beehive-edge.service", "registry.example/broker"
EDITED = "edited by the administrator\n"
BOTH = pytest.mark.parametrize("host", [DebHost, RpmHost], indirect=True)
DEB = pytest.mark.parametrize("host", [DebHost], indirect=True)
pytestmark = pytest.mark.timeout(1200)


@pytest.fixture
def host(forge, request):
    """Yield a host that runs the old version, held and with an edited configuration, and is offered the new one."""
    made = request.param(forge)
    try:
        made.machine.boot()
        made.publish(OLD)
        made.index()
        made.install("broker", OLD)
        made.hold()
        made.machine.path(CONFIG).write_text(EDITED)
        made.publish(NEW)
        made.index()
        yield made
    finally:
        made.machine.remove()


def assert_at(host, version):
    assert host.state() == {version}, host.explain()
    assert host.is_held()
    assert host.machine.path(CONFIG).read_text() == EDITED


@pytest.mark.parametrize("host", [DebHost, pytest.param(RpmHost, marks=pytest.mark.exhaustive)], indirect=True)
def test_held_packages_survive_a_power_cut_an_upgrade_and_a_bad_version(host):
    host.machine.path(PAUSE).touch()
    host.machine.sync()
    give_job(host, NEW)
    host.wait_until_paused()
    assert NEW in host.machine.run(PROGRAM, "--version"), "the package manager is between the versions"
    host.machine.pull_the_plug()
    host.machine.mount()
    host.machine.path(SLOW).touch()  # A rollback at boot must also wait for a package of a real size.
    host.machine.boot()
    host.machine.run("systemctl", "start", "--no-block", AGENT)
    assert results(host)["RollBack"].status == "True", host.explain()
    assert_at(host, OLD)

    give_job(host, NEW)
    done = results(host)
    assert done["Upgrade"].status == "True", (done, host.explain())
    assert_at(host, NEW)

    host.publish(BAD, Variant.CRASHING)
    host.withdraw(OLD)
    host.withdraw(NEW)  # From here on, only the host's own copies can bring these back.
    code, output = host.upgrade(BAD)
    assert (code, f"Rolled back; broker {NEW} is running again" in output) == (1, True), output
    assert_at(host, NEW)

    give_job(host, OLD, rollback=True)
    assert results(host)["Upgrade"].status == "True", host.explain()
    assert_at(host, OLD)
    assert set(host.machine.path(SCRIPTS_LOG).read_text().splitlines()) == {"0022 0"}, "scripts run unrestricted"


@BOTH
@pytest.mark.exhaustive
def test_packages_come_from_the_image_and_a_rollback_removes_what_they_added(host):
    host.build("extra", "1.23.0", {"/usr/share/extra": ""})
    host.build("unrelated", "1.23.0", {"/usr/share/unrelated": ""})
    host.publish(NEW, needs="extra")
    files = {f"/packages/{file.name}": file.read_bytes() for file in (*host.files(OLD), *host.files(NEW))}
    OciLayout(host.machine.path(IMAGES)).add(NEW, [files])
    host.shell("rm -r /srv/repository/*")

    assert "extra none -> 1.23.0-1" in host.upgrade(NEW, "--image", IMAGE, "--dry-run")[1]
    give_job(host, NEW, image="registry.example/other")
    assert "does not allow images" in results(host)["Check"].reason
    give_job(host, NEW, image=IMAGE)
    done = results(host)
    assert [one.status for one in done.values()] == ["True"] * 3, done
    assert host.state() == {NEW}
    assert host.machine.path("/usr/share/extra").exists()
    assert not host.machine.path("/usr/share/unrelated").exists()

    assert f"install {OLD} of the packages broker" in host.keadm("rollback", "edge", "--dry-run")[1]
    assert "extra 1.23.0-1 -> none" in host.keadm("rollback", "edge", "--dry-run")[1]
    code, output = host.keadm("rollback", "edge")
    assert code == 0, output
    assert host.state() == {OLD}
    assert not host.machine.path("/usr/share/extra").exists()


@BOTH
@pytest.mark.exhaustive
def test_rollout_keeps_to_the_revision_of_its_first_host(host):
    rollout = {"origin": Installation(rollout="north"), "needs_build": True}
    give_job(host, NEW, **rollout)
    wait_until(lambda: host.edge.agent().attempt.build, "the host reports its build", 100, seen=host.explain)
    rollout["builds"] = (host.edge.agent().attempt.build,)
    tried = {file: file.read_bytes() for file in host.files(NEW)}
    host.withdraw(NEW)
    host.revision = 2
    host.publish(NEW)
    host.index()
    give_job(host, NEW, **rollout)
    assert "not the revision that the rollout's stages have tried" in results(host)["Check"].reason
    assert_at(host, OLD)

    for file, content in tried.items():
        file.write_bytes(content)
    host.index()
    for spec, code, revision in ((rollout, "", 1), (rollout, "AlreadyAtVersion", 1), ({}, "", 2)):
        give_job(host, NEW, **spec)
        done = results(host)
        assert host.edge.agent().finished[-1].report.code == code, done
        assert host.versions() == [f"{NEW[1:]}-{revision}"] * 2, done


@pytest.mark.parametrize("host", [RpmHost], indirect=True)
@pytest.mark.exhaustive
def test_new_revision_overrides_a_version_lock_but_not_an_exclude_of_that_revision(host):
    host.revision = 2
    host.publish(OLD)
    host.index()
    host.shell(f"sed -i 's/^exclude=.*/exclude=*broker-{OLD[1:]}-2/' /etc/yum.repos.d/local.repo")
    code, output = host.upgrade(OLD)
    assert (code, host.versions()) == (0, [f"{OLD[1:]}-1"] * 2), output

    host.shell("sed -i /^exclude=/d /etc/yum.repos.d/local.repo")
    locks = host.machine.path("/etc/dnf/plugins/versionlock.list")
    locks.parent.mkdir(exist_ok=True)
    locks.with_suffix(".conf").write_text(f"[main]\nenabled=1\nlocklist=/etc/dnf/plugins/{locks.name}\n")
    locks.write_text("".join(f"{name}-0:{OLD[1:]}-1.*\n" for name in ("broker", "libbroker")))
    assert "Nothing to do" in host.shell("dnf --refresh --assumeno upgrade")
    code, output = host.upgrade(OLD)
    assert (code, host.versions()) == (0, [f"{OLD[1:]}-2"] * 2), output


@BOTH
@pytest.mark.exhaustive
def test_unsafe_plans_are_refused_before_the_stop(host):
    host.build("bystander", "1.0.0", {"/usr/share/bystander": ""})
    host.publish(BAD, Variant.CRASHING, replaces="bystander")
    host.index()
    host.install("bystander", "v1.0.0")
    pid = host.machine.show("broker.service", "MainPID")

    def refusal(version):
        code, output = host.upgrade(version)
        assert code != 0
        assert host.machine.show("broker.service", "MainPID") == pid
        return output

    assert "would remove bystander" in refusal(BAD)
    assert "No package broker of v1.99.0 is in this host's repositories; found: 1.24.0-1" in refusal("v1.99.0")
    host.configure(packages=["libbroker"])
    assert "belongs to the package broker, so installing libbroker would not replace it" in refusal(NEW)
    host.configure()
    host.publish(BAD, Variant.CRASHING)
    host.withdraw(OLD)
    assert "requireRollbackPackages" in refusal(NEW)

    host.configure(requireRollbackPackages=False)
    code, output = host.upgrade(BAD)
    assert (code, "only the program was put back" in output) == (1, True), output
    assert host.running() == OLD


@BOTH
@pytest.mark.exhaustive
def test_upgrade_waits_for_the_lock_and_outlives_a_killed_keadm(host):
    script = f"import fcntl, time; f = open({host.lock!r}, 'w'); fcntl.lockf(f, fcntl.LOCK_EX); time.sleep(1000)"
    host.machine.run("systemd-run", "--unit=other", PYTHON, "-c", script)
    pid = host.machine.show("broker.service", "MainPID")
    host.machine.path(PAUSE).touch()
    give_job(host, NEW)
    log = host.machine.path("/var/log/kubeedge")
    wait_until(
        lambda: any("another package manager holds" in file.read_text() for file in log.glob("*.log")),
        "keadm waits for the lock", 200, seen=host.explain,
    )  # fmt: skip
    assert host.machine.show("broker.service", "MainPID") == pid

    host.machine.run("systemctl", "stop", "other")
    host.wait_until_paused()
    host.machine.kill_main("beehive-tool@*")
    host.machine.run("rm", PAUSED)
    assert results(host)["RollBack"].status == "True", host.explain()
    assert_at(host, OLD)


@BOTH
@pytest.mark.exhaustive
def test_replacing_the_file_of_a_package_is_reported_and_still_works(host):
    host.configure(install="file")
    OciLayout(host.machine.path(IMAGES)).add(NEW, [{PROGRAM: standin(NEW)}])
    note = "belongs to the package broker, whose next version will overwrite it; set `install: package`"
    assert note in host.upgrade(NEW, "--dry-run")[1]
    describe = (
        "import sys; from modules.upgrader import config; from modules.upgrader.agent import inventory; "
        "from modules.upgrader.attempt.hosts import Hosts; "
        f"settings = config.Config(targets={{'broker': config.NamedTarget(executable={PROGRAM!r})}}); "
        "print({one.name: one.package for one in inventory.Describer(Hosts(settings)).describe().targets})"
    )
    assert host.machine.run(PYTHON, "-c", describe).strip() == "{'edgecore': '', 'broker': 'broker'}"
    give_job(host, NEW, image=IMAGE)
    done = results(host)
    assert note in done["Check"].reason
    assert (done["Upgrade"].status, host.running()) == ("True", NEW)


@pytest.mark.parametrize(
    "host", [functools.partial(DebHost, with_tools=True), RpmHost], ids=["Deb", "Rpm"], indirect=True
)
@pytest.mark.exhaustive
def test_only_a_signed_repository_is_used(host):
    host.serve_with_key()
    give_job(host, NEW)
    done = results(host)
    assert list(done) == ["Check"]
    assert re.search("Release file|GPG check FAILED", done["Check"].reason), done
    host.sign()
    give_job(host, NEW)
    done = results(host)
    assert (done["Check"].reason, done["Upgrade"].status) == ("", "True"), done
    assert_at(host, NEW)


@BOTH
@pytest.mark.exhaustive
def test_failed_script_and_failed_hook_are_rolled_back(host):
    host.machine.path(FAIL).touch()
    code, output = host.upgrade(NEW)
    assert (code, "Rolled back" in output, "script" in output) == (1, True, True), output
    assert_at(host, OLD)

    hook = "echo $(systemctl is-active broker) $({executable} --version) > /srv/hook; exit 1"
    host.configure(hooks={"afterInstall": [{"run": ["sh", "-c", hook]}]})
    assert host.upgrade(NEW)[0] == 1
    seen = host.machine.path("/srv/hook").read_text().split()
    assert (seen[0], seen[-1]) == ("inactive", NEW), "the package's script had started the service"
    assert_at(host, OLD)


@DEB
@pytest.mark.exhaustive
def test_package_that_is_changed_by_hand_after_the_check_stops_the_attempt(host):
    give_job(host, NEW, require_confirmation=True)
    wait_until(
        lambda: host.edge.agent().attempt.step == "WaitingConfirmation", "the check ends", 200, seen=host.explain
    )
    host.build("libbroker", "1.22.5", {"/usr/share/libbroker/version": "1.22.5"})
    host.machine.run("dpkg", "--install", *(f"{REPOSITORY}/{file.name}" for file in host.files("v1.22.5")))
    pid = host.machine.show("broker.service", "MainPID")
    assert host.keadm("ctl", "confirm")[0] == 0
    assert "libbroker was changed after the check" in results(host)["Upgrade"].reason
    assert (host.machine.show("broker.service", "MainPID"), host.versions()) == (pid, ["1.22.0-1", "1.22.5-1"])


@DEB
@pytest.mark.exhaustive
def test_rollback_returns_a_file_that_the_new_version_took_from_another_package(host):
    host.build("broker-cli", "1.22.0", {MOVED: "of broker-cli", "/usr/share/broker/cli": ""})
    host.publish(BAD, Variant.CRASHING, takes_from="broker-cli")
    host.index()
    host.install("broker-cli", OLD)
    before = host.shell("cat /var/lib/dpkg/status; apt-mark showauto; ls /etc/broker*")
    code, output = host.upgrade(BAD)
    assert (code, "Rolled back" in output, "not as before" in output) == (1, True, False), output
    assert host.shell(f"dpkg --verify broker-cli; dpkg --search {MOVED}") == f"broker-cli: {MOVED}\n"
    assert host.machine.path(MOVED).read_text() == "of broker-cli"
    assert host.shell("cat /var/lib/dpkg/status; apt-mark showauto; ls /etc/broker*") == before
    assert_at(host, OLD)


@DEB
@pytest.mark.exhaustive
def test_release_is_installed_and_not_its_candidate(host):
    host.withdraw(NEW)
    for version in ("1.23.0", "1.23.0-rc1"):
        host.publish(NEW, full_version=version)
    host.index()
    code, output = host.upgrade(NEW)
    assert (code, host.versions()[0]) == (0, "1.23.0"), output


@DEB
@pytest.mark.exhaustive
def test_renamed_repository_is_used_once_the_administrator_has_accepted_that(host):
    host.withdraw(NEW)
    host.name_repository("before")
    host.shell("apt-get update")
    assert "No package broker" in host.upgrade(NEW)[1]
    host.publish(NEW)
    host.index()
    host.name_repository("after")
    assert "changed its 'Origin'" in host.upgrade(NEW)[1]
    host.shell("apt-get update --allow-releaseinfo-change")
    give_job(host, NEW)
    done = results(host)
    assert [one.status for one in done.values()] == ["True"] * 3, done
    assert_at(host, NEW)


@BOTH
@pytest.mark.exhaustive
def test_service_starts_once_and_after_the_migration(host):
    directory = host.machine.path("/etc/systemd/system/broker.service.d")
    directory.mkdir()
    (directory / "log.conf").write_text("[Service]\nExecStartPre=/bin/sh -c 'echo start >> /srv/events'\n")
    host.shell("systemctl daemon-reload")
    host.configure(hooks={"afterInstall": [{"run": ["sh", "-c", "echo migration >> /srv/events"]}]})
    code, output = host.upgrade(NEW)
    assert (code, host.shell("cat /srv/events").split()) == (0, ["migration", "start"]), output
    code, output = host.keadm("rollback", "edge")
    assert (code, host.shell("cat /srv/events").split()) == (0, ["migration", "start", "start"]), output
    assert "/run/" not in host.shell("systemctl cat broker")


@BOTH
@pytest.mark.exhaustive
def test_hold_on_a_package_that_the_target_does_not_list_is_respected(host):
    host.build("extra", "1.23.0", {"/usr/share/extra": ""})
    host.publish(NEW, needs="extra")
    host.index()
    changes = "broker 1.22.0-1 -> 1.23.0-1, extra none -> 1.23.0-1, libbroker 1.22.0-1 -> 1.23.0-1"
    assert changes in host.upgrade(NEW, "--dry-run")[1]
    assert not host.machine.path("/var/lib/beehive/upgrader/packages").exists()

    if isinstance(host, RpmHost):
        host.shell("echo exclude=libbroker >> /etc/dnf/dnf.conf")
    host.configure(packages=["broker"])
    files = {f"/packages/{file.name}": file.read_bytes() for file in host.files(NEW)}
    OciLayout(host.machine.path(IMAGES)).add(NEW, [files])
    for source in ((), ("--image", IMAGE)):
        assert "must change libbroker, which is held" in host.upgrade(NEW, *source, "--dry-run")[1]
    give_job(host, NEW)
    done = results(host)
    assert (list(done), "must change libbroker, which is held" in done["Check"].reason) == (["Check"], True), done
    assert_at(host, OLD)


@DEB
@pytest.mark.exhaustive
def test_status_names_what_a_rollback_could_not_restore(host):
    host.publish(BAD, Variant.CRASHING)
    host.index()
    hook = f'DPkg::Post-Invoke {{ "echo >> {LIBRARY}"; }};\n'
    host.machine.path("/etc/apt/apt.conf.d/50hook").write_text(hook)
    give_job(host, BAD)
    done = results(host)
    assert done["RollBack"].status == "True"
    assert any(f"not as before: {LIBRARY};" in one.reason for one in done.values()), done


@DEB
@pytest.mark.exhaustive
def test_broken_bystander_is_tolerated_and_a_requested_rollback_keeps_later_changes(host):
    host.build("bystander", "1.0.0", {"/usr/share/bystander": ""})
    host.shell(f"dpkg --unpack {REPOSITORY}/bystander*; cp /bin/false /var/lib/dpkg/info/bystander.postinst")
    code, output = host.upgrade(NEW)
    assert code == 0, output
    host.shell(f"echo later > {CONFIG}; apt-mark unhold libbroker")
    give_job(host, OLD, rollback=True)
    done = results(host)["Upgrade"]
    assert (done.status, "not as before: libbroker (1.22.0-1 installed install" in done.reason) == ("True", True), done
    assert host.shell(f"cat {CONFIG}; apt-mark showhold").split() == ["later", "broker"]


@DEB
@pytest.mark.exhaustive
def test_revision_is_named_and_undone_without_a_version(host):
    host.revision = 2
    host.publish(OLD)
    host.index()
    first, second = (f"{OLD[1:]}-{revision}" for revision in (1, 2))

    assert f"upgraded: {first} → {second}." in host.upgrade(OLD)[1]
    assert f"rolled back: {second} → {first}." in host.keadm("rollback", "edge")[1]
    assert host.versions() == [first] * 2
