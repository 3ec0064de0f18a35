"""A node without a cluster, on which `tests/support/hosts/inside/settings.py` runs against a real program."""

import contextlib
import shutil
import subprocess

from tests.support.cluster.network import Network
from tests.support.cluster.node import DISK_SIZE, PACKAGES, Node
from tests.support.hosts.root import base_image

_PYTHON = (
    "env",
    "PYTHONPATH=/opt/beehive:/opt/beehive/cmd",
    "/opt/python/bin/python3",
)


@contextlib.contextmanager
def lone_node(forge, directory, program):
    """Boot a host with containerd, this program and the source, in a network with no route out.

    Yield a function that calls a function of `settings.py` there, and returns what it printed.
    """
    key, certificate = directory / "client.key", directory / "client.crt"
    request = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=test"]
    subprocess.run([*request, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    with contextlib.closing(Network(directory)) as network:
        machine = forge.machine(base=base_image(PACKAGES, DISK_SIZE))

        def call(*arguments):
            module = ("-m", "tests.support.hosts.inside.settings", program.name)
            done = machine.try_run(*_PYTHON, *module, *map(str, arguments), timeout=6000)
            assert done.returncode == 0, f"{done.stdout[-6000:]}\n{done.stderr[-6000:]}"
            return done.stdout

        try:
            machine.binds = dict(forge.binds)
            Node("lone", machine, *network.add_host("lone"), certificate).receive(key, certificate)
            shutil.copy(program, machine.path("/usr/bin"))
            machine.boot()
            yield call
        finally:
            machine.remove()
