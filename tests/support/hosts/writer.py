"""A booted host with a script as its own target, which saves data, starts workers and fails as its release says."""

import json
import shutil

from tests.support.hosts import python
from tests.support.hosts.packages import IMAGES, DebHost, give_job, results
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.broker import put
from tests.support.upgrader.delivery import ARCHITECTURE, image_command

PROGRAM, DATA, IMAGE = "/opt/broker", "/var/lib/broker/data", "registry.example/broker"
V1, V2, V3 = "v1.0.0", "v2.0.0", "v3.0.0"
_SCRIPT = """#!{python}
import os, pathlib, signal, sys, time
if "--version" in sys.argv:
    sys.exit(print("{version}"))
data = pathlib.Path("{data}")

def save(*_):
    time.sleep({saves_for})
    data.write_text("saved by {version}")
    sys.exit()

if {worker!r} and not os.fork():
    pathlib.Path("/run/worker-{version}").write_text(str(os.getpid()))
    if {worker!r} == "unrelated":
        os.execv("/bin/sleep", ["sleep", "infinity"])
    while True:
        time.sleep(0.05)
        if {worker!r} == "writes":
            data.write_text("worker of {version}")
if {saves_for}:
    signal.signal(signal.SIGTERM, save)
if {crashes}:
    data.write_text("migrated by {version}")
    time.sleep(0.3)
    sys.exit(1)
pathlib.Path("/run/running").write_text("{version}")
time.sleep(9999)
"""


def release(version, *, crashes=False, saves_for=0, worker=None):
    """Return a release's program. A `worker` either `writes` the data, `idles`, or becomes an `unrelated` program."""
    interpreter = f"{python.PREFIX}/bin/python3"
    return _SCRIPT.format(
        python=interpreter, version=version, data=DATA, crashes=crashes, saves_for=saves_for, worker=worker
    )


class WriterHost(DebHost):
    """The host. Its service is `broker`."""

    def serve(self, program, service="", unit="", wanted_by="multi-user.target", soak="1s", **target):
        """Install, enable and start the service. `service` and `unit` are further lines of those sections."""
        put(self.machine.path(PROGRAM), program).chmod(0o755)
        put(self.machine.path(DATA), "rows")
        text = f"[Unit]\n{unit}\n[Service]\nExecStart={PROGRAM}\n{service}\n[Install]\nWantedBy={wanted_by}\n"
        put(self.machine.path("/etc/systemd/system/broker.service"), text)
        self.configure(install="file", packages=None, executable=PROGRAM, format="any", files=[DATA], **target)
        self.set_upgrader(soak=soak, stopTimeout="1s", probing={"timeout": "1s", "period": "200ms"})
        self.shell("systemctl daemon-reload; systemctl enable --quiet --now broker")
        self.wait_for(V1)

    def set_upgrader(self, **values):
        path = self.machine.path("/etc/beehive/edge.yaml")
        settings = json.loads(path.read_text())
        settings["upgrader"] |= values
        path.write_text(json.dumps(settings))

    def offer(self, version, program):
        """Put the release's image on the host."""
        directory = self.machine.path("/srv/release")
        shutil.rmtree(directory, ignore_errors=True)
        put(directory / "broker", program).chmod(0o755)
        flags = f"--image {IMAGE} --target broker --version {version} --arch {ARCHITECTURE} --replace".split()
        assert (
            image_command("build", *flags, "--layout", str(self.machine.path(IMAGES)), str(directory / "broker")) == 0
        )

    def begin_job(self, version, program, **spec):
        self.offer(version, program)
        give_job(self, version, image=IMAGE, **spec)

    def outcome(self):
        """Wait for the job's end, and return its last step with its status, and the message of the Upgrade step."""
        steps = results(self)
        last = list(steps.values())[-1]
        return f"{last.action} {last.status}: {steps.get('Upgrade', last).reason}"

    def job(self, version, program, **spec):
        self.begin_job(version, program, **spec)
        return self.outcome()

    def wait_for(self, version):
        wait_until(lambda: self.started() == version, f"{version} runs", 60, seen=self.explain)

    def started(self):
        """Return the version that has last started without crashing in this boot."""
        return self.shell("cat /run/running 2>/dev/null || true")

    def data(self):
        return self.machine.path(DATA).read_text()

    def worker_of(self, version):
        """Return the ID of the last worker that this release has started, or None if it has ended."""
        pid = self.shell(f"cat /run/worker-{version}")
        return pid if self.machine.try_run("test", "-e", f"/proc/{pid}").returncode == 0 else None

    def boot_again(self):
        self.machine.shut_down()
        self.machine.boot()
