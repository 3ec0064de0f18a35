"""Services of ordinary shapes as targets of jobs, under the agent's sandbox on a booted host."""

import json
import shutil

import pytest
import yaml

from tests.support.hosts import python
from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.packages import IMAGES, DebHost, give_job, results
from tests.support.manual.guides import fenced
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.broker import put
from tests.support.upgrader.delivery import ARCHITECTURE, image_command

pytestmark = pytest.mark.timeout(1200)
BAD, IMAGE, PYTHON = "v9.0.0", "registry.example/broker", f"{python.PREFIX}/bin/python3"
APPLICATION = """import sys, time, helper
print("broker", helper.VERSION, "(libfoo 7.8.9)", flush=True)
if "--version" not in sys.argv:
    time.sleep(helper.SECONDS)
"""
ACTIVATED = f"""#!{PYTHON}
import socket, sys
if "--version" in sys.argv or "VERSION" == "{BAD}":
    print("VERSION")
    sys.exit(len(sys.argv) == 1)
listener = socket.socket(fileno=3)
while True:
    listener.accept()[0].sendall(b"VERSION")
"""
WATCHED = f"""#!{PYTHON}
import os, socket, sys, time
print("VERSION", flush=True)
while "--version" not in sys.argv:
    socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1\\nWATCHDOG=1", os.environ["NOTIFY_SOCKET"])
    time.sleep(PAUSE)
"""


class ServiceHost(DebHost):
    def serve(self, files, units, script="true"):
        """Write the files and the units, run the script, and start the first unit."""
        self.lay(self.machine.root, files | {f"/etc/systemd/system/{name}": text for name, text in units.items()})
        self.shell(f"useradd app; {script}; systemctl daemon-reload; systemctl start {next(iter(units))}")

    def lay(self, directory, files):
        for name, content in files.items():
            path = put(directory / name.lstrip("/"), content if isinstance(content, str) else content.read_bytes())
            path.chmod(0o755 if path.read_bytes().startswith((b"#!", b"\x7fELF")) else 0o644)

    def describe(self, **target):
        self.configure(install="file", packages=None, **target)

    def propose(self, unit="broker"):
        command = ("beehive", "keadm", "targets", "--add", unit, "--allow", IMAGE, "--name", "broker", "--dry-run")
        return yaml.safe_load(self.machine.run(*command, timeout=300))["upgrader"]["targets"]["broker"]

    def job(self, version, files=None, *flags):
        """Publish the files and install them, or else roll back. Return the messages of the job's steps."""
        if files:
            shutil.rmtree(directory := self.machine.path("/srv/release"), ignore_errors=True)
            self.lay(directory, files)
            release = f"--image {IMAGE} --target broker --version {version} --arch {ARCHITECTURE} --replace".split()
            paths = map(str, (self.machine.path(IMAGES), *(directory / name for name in files)))
            assert image_command("build", *release, *flags, "--layout", *paths) == 0
        give_job(self, version, image=IMAGE, rollback=not files)
        return "\n".join(f"{name} {one.status}: {one.reason}" for name, one in results(self).items())

    def last_line(self):
        self.shell("journalctl --sync")
        return self.shell("journalctl -q -o cat -n 1 _SYSTEMD_UNIT=broker.service")

    def await_line(self, text):
        wait_until(lambda: text in self.last_line(), text, 60, seen=self.explain)

    def assert_refused(self, *texts):
        """The doctor, the dry run and the job must all say this."""
        doctor = self.machine.try_run("beehive", "edge", "doctor", "-o", "json", timeout=300).stdout
        for printed in (doctor, self.upgrade(NEW, "--dry-run")[1], self.job(NEW, {"broker": standin(NEW)})):
            assert all(text in printed for text in texts), printed


@pytest.fixture
def host(forge):
    made = ServiceHost(forge)
    try:
        made.machine.boot()
        yield made
    finally:
        made.machine.remove()


@pytest.mark.parametrize(
    ("home", "user"), [("/home/app", "app"), pytest.param("/root/app", "root", marks=pytest.mark.exhaustive)]
)
def test_python_script_with_a_module_in_a_private_directory(host, home, user):
    files = {f"{home}/main.py": APPLICATION, f"{home}/helper.py": "VERSION, SECONDS = '2.9', 9999"}
    unit = f"[Service]\nUser={user}\nWorkingDirectory={home}\nExecStart={PYTHON} -u main.py\n"
    host.serve(files, {"broker.service": unit}, f"chown -R {user} {home}; chmod 700 ~{user}")
    host.await_line("2.9 ")
    proposed = host.propose()
    # A user's home is never the application, but a directory of its own is.
    assert proposed.pop("directory", None) == (None if user == "app" else home)
    assert proposed == {"executable": f"{home}/main.py", "format": "any", "allow": [IMAGE]}
    host.describe(**proposed, companions=[f"{home}/helper.py"])
    reason = host.job("v2.10", {"main.py": APPLICATION, "helper.py": "VERSION, SECONDS = '2.10', 9999"})
    assert "Upgrade True" in reason, reason
    host.await_line("2.10 ")
    assert host.shell(f"stat -c %U {home}/helper.py") == f"{user}\n"


@pytest.mark.exhaustive
def test_script_is_tried_with_the_installed_module_and_without_privileges(host):
    files = {"/opt/app/main.py": APPLICATION, "/opt/app/helper.py": "VERSION, SECONDS = '1.0', 9999"}
    unit = f"[Service]\nUser=app\nEnvironment=PIN=4711\nExecStart={PYTHON} /opt/app/main.py\n"
    host.serve(files, {"broker.service": unit}, "chown -R app /opt/app")
    host.describe(executable="/opt/app/main.py", format="any")
    for code, error in (
        ("import absent", "No module named 'absent'"),
        ("open('/opt/app/helper.py', 'w')", "PermissionError"),
        ("import socket; socket.socket()", "PermissionError"),
        ("import os; os.environ['PIN']", "KeyError"),
    ):
        assert error in host.job("v1.1", {"main.py": f"{code}\nprint('1.1')"})
    reason = host.job("v1.1", {"main.py": APPLICATION.replace("helper.VERSION", "'1.1'")})
    assert "Upgrade True" in reason, reason


@pytest.mark.exhaustive
def test_shell_script_without_a_version(host):
    script = "echo {}; cd /; while sleep 1; do :; done\n".format
    unit = "[Service]\nWorkingDirectory=/srv/app\nExecStart=/bin/sh run.sh\n"
    host.serve({"/srv/app/run.sh": script("first")}, {"broker.service": unit})
    host.describe(executable="/srv/app/run.sh")
    host.assert_refused("is not a binary", "set upgrader.targets.broker.format to any")
    host.describe(**host.propose())
    first = host.keadm("targets")[1].split("broker (default)")[1].split()[0]
    assert first.startswith("v0.0.0+")
    assert "Upgrade True" in host.job("v1.9.789.46", {"run.sh": script("second")}, "--unversioned")
    assert "RollBack True" in host.job("v2.0", {"run.sh": "exit 1"}, "--unversioned")
    host.await_line("second")
    assert " v1.9.789.46 " in host.keadm("targets")[1]


@pytest.mark.exhaustive
def test_target_that_cannot_be_read_is_not_absent(host):
    unit = "[Service]\nExecStart=/home/app/broker --state=/var/lib/broker\n"
    host.serve({"/home/app/broker": standin(OLD)}, {"broker.service": unit})
    host.describe(executable="/home/app/borker")
    host.assert_refused("/home/app/borker cannot be read", "correct upgrader.targets.broker.executable")
    host.describe(executable="/home/app/broker")
    host.shell("systemctl stop broker; systemctl restart beehive-edge")
    assert '"broker"' in json.dumps(json.loads(host.shell("beehive edge status -o json"))).partition('"targets"')[2]
    assert "Upgrade True" in host.job(NEW, {"broker": standin(NEW)})


@pytest.mark.exhaustive
def test_instances_of_one_program_are_restarted_and_verified_together(host):
    def versions():
        process = "/proc/$(systemctl show --value -p MainPID broker@$one)/exe"
        return host.shell(f"for one in north south; do cp {process} /tmp/it; /tmp/it --version; done").split()[1::2]

    fails = f"ExecStartPre=/bin/sh -c '! (echo %i $(/opt/broker --version) | grep south.*{BAD})'"
    unit = f"[Service]\n{fails}\nExecStart=/opt/broker --state=/var/lib/%i\n"
    units = {"both.target": "[Unit]\nWants=broker@north.service broker@south.service\n", "broker@.service": unit}
    host.serve({"/opt/broker": standin(OLD)}, units)
    host.describe(executable="/opt/broker", service="broker@north")
    host.assert_refused("broker@south would go on running the old version", "alsoRestart: [broker@south]")
    proposed = host.propose("broker@north")
    assert proposed["alsoRestart"] == ["broker@south"]
    host.describe(**proposed | {"alsoRestart": ["broker@south", "broker@west"]})
    reason = host.job(NEW, {"broker": standin(NEW)})
    assert versions() == [NEW, NEW], reason
    reason = host.job(BAD, {"broker": standin(BAD, Variant.GOOD)})
    assert (versions(), "broker@south" in reason, "RollBack True" in reason) == ([NEW, NEW], True, True), reason
    assert host.edge.state("broker@west") == "inactive"


@pytest.mark.exhaustive
def test_nothing_starts_the_service_during_a_change(host):
    ask = "cat </dev/tcp/127.0.0.1/7000"
    starters = {
        "broker.socket": "[Socket]\nListenStream=127.0.0.1:7000\n",
        "broker.timer": "[Timer]\nOnCalendar=*:*:*\nAccuracySec=1ms\n",
        "client.service": "[Unit]\nRequires=broker.socket\n[Service]\nExecStart=/bin/sleep infinity\n",
        "remote.service": f"[Service]\nExecStart=/bin/bash -c 'while sleep 0.1; do {ask}; done'\n",
        "keeper.target": "[Unit]\nUpholds=broker.service\n",
    }
    others = {"broker.service": "[Service]\nExecStart=/opt/broker\n", "broker.path": "[Path]\nPathExists=/opt\n"}
    host.serve({"/opt/broker": ACTIVATED.replace("VERSION", OLD)}, starters | others)
    host.shell(f"systemctl start {' '.join(starters)}")
    stays_stopped = {"run": ["/bin/sh", "-c", "sleep 2; ! systemctl is-active broker"]}
    host.describe(executable="/opt/broker", format="any", hooks={"afterInstall": [stays_stopped]})
    for version, result in ((NEW, "Upgrade True"), (BAD, "RollBack True")):
        reason = host.job(version, {"broker": ACTIVATED.replace("VERSION", version)})
        assert result in reason, reason + host.explain()
        assert host.machine.run("bash", "-c", ask) == NEW
        assert {name for name in starters | others if host.edge.state(name) != "active"} == {"broker.path"}
        assert host.machine.show("broker.service", "DropInPaths") == {"DropInPaths": ""}


@pytest.mark.exhaustive
def test_adding_saves_only_what_was_confirmed(host):
    def add(words, answers=""):
        done = host.machine.try_run(
            "sh", "-c", f"printf '{answers}' | beehive keadm targets --add {words}", timeout=300
        )
        return done.returncode, done.stderr

    unit = "[Service]\nType=notify\nStateDirectory=metrics\nExecStart=/opt/node_exporter --state=/var/lib/metrics\n"
    host.serve({"/opt/node_exporter": standin(OLD)}, {"node_exporter.service": unit})
    file, good = (
        host.machine.path("/etc/beehive/edge.yaml.d/target-node-exporter.yml"),
        f"node_exporter --allow {IMAGE}",
    )
    for words, problem in (
        ("absent", "This host has no absent.service"),
        ("edgecore", "has no main process"),
        ("node_exporter", "--allow registry.example/node-exporter"),
        (f"{good} --name node_exporter", "write one like node-exporter"),
        (good, "Nothing was saved"),
    ):
        code, printed = add(words, "y\\n")
        assert (code, problem in printed, file.exists()) == (1, True, False), printed
    assert "/var/lib/metrics (0.0 MB) is left out" in add(f"{good} --yes")[1]
    expected = {"service": "node_exporter", "executable": "/opt/node_exporter", "allow": [IMAGE]}
    assert "The target node-exporter exists" in add(f"{good} --yes --data")[1]
    assert yaml.safe_load(file.read_text()) == {"upgrader": {"targets": {"node-exporter": expected}}}
    assert "belongs to the package dbus" in add("dbus --dry-run")[1]


@pytest.mark.exhaustive
def test_soak_outlasts_the_watchdog(host):
    """The soak is set to one second, and systemd notices a hang after eight."""

    def release(version, pause):
        return {"broker": WATCHED.replace("VERSION", version).replace("PAUSE", str(pause))}

    unit = "[Service]\nType=notify\nWatchdogSec=8\nExecStart=/opt/broker\n"
    host.serve({"/opt/broker": release(OLD, 0.5)["broker"]}, {"broker.service": unit})
    host.describe(executable="/opt/broker", format="any")
    reason = host.job(NEW, release(NEW, 0.5))
    assert "Upgrade True" in reason, reason
    reason = host.job(BAD, release(BAD, 9999))
    assert "RollBack True" in reason, reason
    assert "SIGABRT" in reason, reason
    host.await_line(NEW)


@pytest.mark.exhaustive
def test_hook_of_the_guide_changes_the_configuration_and_a_rollback_undoes_that(host):
    def release(version, setting):
        serve = f"grep -q '^{setting} 1883' /etc/broker.conf || exit 1; while sleep 1; do :; done"
        return {"broker": f'#!/bin/sh\necho {version}; test "$1" = --version && exit; {serve}\n'}

    files = {"/opt/broker": release("v1.0.0", "port")["broker"], "/etc/broker.conf": "port 1883\n"}
    host.serve(files, {"broker.service": "[Service]\nExecStart=/opt/broker\n"})
    target = yaml.safe_load(fenced("own-service.md", "yaml"))["upgrader"]["targets"]["broker"]
    host.describe(executable="/opt/broker", format="any", **target)
    for version, files, result, setting in (
        ("v1.1.0", release("v1.1.0", "port"), "Upgrade True", "port"),
        ("v2.0.0", release("v2.0.0", "absent"), "RollBack True", "port"),
        ("v2.0.1", release("v2.0.1", "listen"), "Upgrade True", "listen"),
        ("v1.1.0", None, "Upgrade True", "port"),
    ):
        reason = host.job(version, files)
        assert result in reason, reason
        assert host.shell("cat /etc/broker.conf") == f"{setting} 1883\n"
    host.await_line("v1.1.0")


@pytest.mark.exhaustive
def test_launcher_of_an_environment_that_was_built_elsewhere(host):
    for top, version in (("/opt/app", "1.0"), ("/build", "1.1")):
        files = {"bin/broker": f"#!{top}/bin/python3\n{APPLICATION}", "pyvenv.cfg": f"home = {python.PREFIX}/bin\n"}
        host.lay(host.machine.path(top), files | {"bin/helper.py": f"VERSION, SECONDS = '{version}', 9999"})
        host.machine.path(f"{top}/bin/python3").symlink_to(PYTHON)
    host.machine.path("/build/spool").mkdir()
    release = f"--image {IMAGE} --target broker --version v1.1 --arch {ARCHITECTURE} --layout".split()
    assert image_command("build", *release, str(host.machine.path(IMAGES)), str(host.machine.path("/build"))) == 0
    unit = "[Service]\nUser=app\nExecStart=/opt/app/bin/broker\n"
    host.serve({}, {"broker.service": unit}, "rm -r /build; chown app /opt/app/bin/helper.py")
    host.describe(directory="/opt/app", executable="/opt/app/bin/broker", format="any")
    give_job(host, "v1.1", image=IMAGE)
    assert results(host)["Upgrade"].status == "True"
    host.await_line("1.1 ")
    assert host.shell("stat -c %U /opt/app/spool /opt/app/bin/helper.py").split() == ["root", "app"]
    assert "Upgrade True" in host.job("v1.0")
    host.await_line("1.0 ")
