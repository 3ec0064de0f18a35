"""Rollbacks as jobs under the shipped units, whose sandboxes see and may do less than keadm by hand."""

import os
import shutil

import pytest

from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.packages import CONFIG, IMAGES, PROGRAM, DebHost, give_job, results
from tests.support.servers.build import ETCD, ETCDCTL, Packaged, build
from tests.support.servers.images import OciLayout
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.broker import put
from tests.support.upgrader.generated_hosts import ACL, CAPABILITY, differences, run

pytestmark = pytest.mark.timeout(1200)
BAD, DATA = "v9.0.0", "/home/app/data"
DAMAGE = f"echo migrated > {DATA}/queue; mkdir -p {DATA}/v2; rm -f {DATA}/other-name; chown -R 0:0 {DATA}"


@pytest.fixture
def host(forge):
    made = DebHost(forge)
    try:
        made.machine.boot()
        yield made
    finally:
        made.machine.remove()


def serve(host, program, service, **target):
    shutil.copy(program, host.machine.path(PROGRAM))
    os.setxattr(host.machine.path(PROGRAM), "security.capability", CAPABILITY)
    put(host.machine.path("/etc/systemd/system/broker.service"), f"[Service]\nExecStart={PROGRAM} {service}\n")
    host.configure(install="file", packages=None, **target)
    host.shell("systemctl daemon-reload; systemctl start broker")


def job(host, version, program=None, **spec):
    """Run a job, and return the messages of its steps."""
    if program:
        OciLayout(host.machine.path(IMAGES)).add(version, [{PROGRAM: program}])
    give_job(host, version, **spec, **{"image": "registry.example/broker"} if program else {})
    return "\n".join(f"{name}: {one.reason}" for name, one in results(host).items())


def lay_data(host):
    queue = put(host.machine.path(f"{DATA}/queue"), "messages")
    os.link(queue, queue.with_name("other-name"))
    host.shell(f"chown -R 1000:1000 {DATA}; chmod 2750 {DATA}")
    os.setxattr(queue, "system.posix_acl_access", ACL)


def copied(host, tmp_path):
    """Copy the directories that hold the target, and return a function that compares them with their copies."""
    places = {
        tmp_path / str(number): host.machine.path(one) for number, one in enumerate(("/home", "/etc", "/usr/bin"))
    }
    for copy, place in places.items():
        run("cp", "-a", place, copy)
    return lambda: "".join(differences(*pair, "/kubeedge", "beehive-recover.service.d") for pair in places.items())


def test_jobs_give_back_what_the_agent_can_neither_see_nor_write(host, tmp_path):
    lay_data(host)
    put(host.machine.path("/etc/default/broker"), "PORT=1")
    damage = f"{DAMAGE}; rm /etc/default/broker; systemctl set-property broker TasksMax=77 CPUWeight=7"
    service = "--state=/var/lib/broker\nExecStopPost=/bin/sh -c 'echo stop >> /srv/spool/stops'"
    stops = put(host.machine.path("/srv/spool/stops"))
    target = {"config": "/etc/default/broker", "database": DATA, "files": ["/srv/spool/*", "/srv/typo"]}
    serve(host, standin(OLD), service, hooks={"afterInstall": [{"run": ["/bin/sh", "-c", damage]}]}, **target)
    host.shell("systemctl set-property broker TasksMax=99; chmod 700 /etc/beehive")
    changes = copied(host, tmp_path)

    reason = job(host, BAD, standin(BAD, Variant.CRASHING))
    assert (changes(), stops.read_text(), host.running()) == ("", "stop\n", OLD), reason
    assert host.machine.show("broker.service", "TasksMax") == {"TasksMax": "99"}
    assert "not found, so not backed up: /srv/typo (files); replaced files are in /var/lib/beehive/" in reason
    assert "/srv/typo (files)" in host.machine.try_run("beehive", "edge", "doctor", timeout=300).stdout

    reason = job(host, NEW, standin(NEW))
    assert host.running() == NEW, reason
    host.shell("rm /etc/systemd/system.control/broker.service.d/*CPU*")  # A requested rollback leaves new drop-ins.
    reason = job(host, OLD, rollback=True)
    assert (changes(), stops.read_text(), host.running()) == ("", "stop\nstop\n", OLD), reason


@pytest.mark.exhaustive
def test_data_that_a_package_has_migrated_returns(host, tmp_path):
    lay_data(host)
    host.publish(OLD)
    host.index()
    host.install("broker", OLD)
    host.publish(BAD, Variant.CRASHING, script=DAMAGE)
    host.index()
    host.configure(database=DATA, config=CONFIG)
    host.shell("chmod 700 /etc/beehive")
    os.setxattr(host.machine.path(PROGRAM), "security.capability", CAPABILITY)
    changes = copied(host, tmp_path)
    reason = job(host, BAD)
    assert "replaced files are in" in reason
    assert (changes(), host.state()) == ("", {OLD})


@pytest.mark.exhaustive
def test_packages_return_with_todays_data_only_if_they_run_on_it(host):
    lay_data(host)
    only_new_runs = f"grep -q -e messages -e today {DATA}/queue || {PROGRAM} --version | grep -q {NEW}"
    drop_in = f"[Service]\nExecStartPre=/bin/sh -c '{only_new_runs} || (echo damaged > {DATA}/queue; false)'\n"
    put(host.machine.path("/etc/systemd/system/broker.service.d/format.conf"), drop_in)
    host.publish(OLD)
    host.index()
    host.install("broker", OLD)
    host.publish(NEW)
    host.index()
    host.configure(database=DATA, config=CONFIG)
    job(host, NEW)
    queue = put(host.machine.path(f"{DATA}/queue"), "migrated")

    code, output = host.keadm("rollback", "edge")
    assert (code, host.state(), queue.read_text()) == (1, {NEW}, "migrated"), output

    put(queue, "today's")
    reason = job(host, OLD, rollback_keeping_data=True)
    assert (host.state(), queue.read_text()) == ({OLD}, "today's"), reason
    assert host.machine.path(CONFIG).read_text() == f"default of {OLD[1:]}\n"


@pytest.mark.exhaustive
def test_etcd_keeps_its_keys_on_a_volume(host):
    shutil.copy(build(ETCDCTL), host.machine.path("/usr/bin/etcdctl"))
    host.shell("echo 127.0.0.1 localhost > /etc/hosts; mkdir /srv/etcd-data; mount -t tmpfs none /srv/etcd-data")
    hooks = {"afterInstall": [{"run": ["/bin/rm", "-r", "/srv/etcd-data/member"]}]}
    serve(host, build(ETCD), "--data-dir /srv/etcd-data\nType=notify", database="/srv/etcd-data", hooks=hooks)
    host.shell("etcdctl --command-timeout 60s put greeting hello")
    assert f"{BAD} exited with code 1" in job(host, BAD, standin(BAD, Variant.CRASHING))
    assert host.shell("etcdctl --command-timeout 60s get greeting --print-value-only") == "hello\n"
    assert "x2ddata.mount" in host.machine.show("beehive-recover.service", "After")["After"]


@pytest.mark.exhaustive
def test_caddy_may_still_bind_its_port_after_a_requested_rollback(host):
    (old, first), (new, second) = ((f"v{one}", build(Packaged("caddy", "caddy", one))) for one in ("2.11.1", "2.11.2"))
    serve(host, first, "respond --listen 127.0.0.1:80\nUser=nobody", probes=[{"name": "port", "tcp": "127.0.0.1:80"}])
    wait_until(lambda: ":80 " in host.shell("ss -ltn"), "Caddy listens", 120, seen=host.explain)
    for version, program in ((new, second), (old, None)):
        reason = job(host, version, program, rollback=program is None)
        assert version[1:] in host.shell(f"{PROGRAM} version"), reason
        assert os.getxattr(host.machine.path(PROGRAM), "security.capability") == CAPABILITY
        assert ":80 " in host.shell("ss -ltn")
