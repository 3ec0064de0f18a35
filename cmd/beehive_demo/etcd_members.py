"""Real etcd members for the demo's hosts. Each is a child of its host's program, so an upgrade stops it, as on K3s."""

import contextlib
import re
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import httpx

from beehive.errors import RejectedError
from beehive_demo.children import wait_until
from beehive_demo.cloud import reserved_port

_HOW = (
    'Run make demo ARGS="--scenario etcd" in the repository, which provides one if there is none. Or install it: '
    "apt-get install etcd-server, conda install -c conda-forge etcd, or https://github.com/etcd-io/etcd/releases."
)
_FIRST_WITH_LEARNERS = (3, 4)


def find_etcd() -> str:
    """Return the path of a suitable etcd. Raise RejectedError, which says how to get one."""
    if not (path := shutil.which("etcd")):
        raise RejectedError(f"This scenario runs real etcd members, and there is no etcd on the PATH. {_HOW}")
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        output = subprocess.check_output((path, "--version"), text=True, errors="replace", timeout=60)
        version = re.search(r"etcd Version: ([0-9]+)\.([0-9]+)", output)
        if version and (int(version[1]), int(version[2])) >= _FIRST_WITH_LEARNERS:
            return str(Path(path).absolute())
    raise RejectedError(f"This scenario needs etcd 3.4 or newer, which {path} is not. {_HOW}")


class Members:
    """The members' addresses on loopback. All but the last form the first cluster."""

    def __init__(self, names: Sequence[str]) -> None:
        self._program = find_etcd()
        self.founders = names[:-1]
        self.joiner = names[-1]
        self._clients = {name: f"http://127.0.0.1:{reserved_port(self)}" for name in names}
        self._peers = {name: f"http://127.0.0.1:{reserved_port(self)}" for name in names}

    def settings(self) -> dict[str, Any]:
        """Return the cloud's section `etcdmanager`. Promotion is off at first, or the learner would never be seen."""
        return {"endpoints": [self._clients[name] for name in self.founders], "period": "1s", "promoteLearners": False}

    def script(self, name: str, directory: Path) -> str:
        """Return the shell line that starts this host's member in the background, once its ports are free."""
        is_founder = name in self.founders
        known = self.founders if is_founder else tuple(self._peers)
        state = "new" if is_founder else "existing"
        words = (
            *("env", "-i", self._program, f"--name={name}", f"--data-dir={directory / 'etcd'}"),
            *(f"--{flag}-client-urls={self._clients[name]}" for flag in ("listen", "advertise")),
            *(f"--{flag}-peer-urls={self._peers[name]}" for flag in ("listen", "initial-advertise")),
            "--initial-cluster=" + ",".join(f"{member}={self._peers[member]}" for member in known),
            f"--initial-cluster-state={state}",
        )
        return f"until {shlex.join(words)}; do sleep 1; done >> {shlex.quote(str(directory / 'etcd.log'))} 2>&1 &"

    def add_learner(self) -> None:
        """Do what `etcdctl member add --learner` does. A cluster refuses that in its first five seconds."""
        url = f"{self._clients[self.founders[0]]}/v3/cluster/member/add"
        member = {"peerURLs": [self._peers[self.joiner]], "isLearner": True}
        with httpx.Client(trust_env=False, timeout=30) as client:
            wait_until(lambda: client.post(url, json=member).is_success, 60, "The addition of the learner")
