"""Plays `tests.support.upgrader.ordinary_life.CASES` on real systemd, and prints what the agent makes of each as JSON.

It must only be run inside a test host.
"""

import json
import os
import signal
import subprocess
from pathlib import Path

from beehive.config import Duration
from beehive.messages.tasks import WatchHealth
from modules.upgrader.agent.health import HealthMonitor
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.config import Config, Target
from modules.upgrader.host.host import Host
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.ordinary_life import ALWAYS, CASES

_UNITS = Path("/run/systemd/system")
_PROGRAM = Path("/usr/local/bin/exits-on-request")
_SCRIPT = """#!/bin/sh
while [ ! -s "/run/$1.exit" ]; do sleep 0.1; done
read -r code < "/run/$1.exit"; rm "/run/$1.exit"; exit "$code"
"""


def _systemctl(*arguments):
    subprocess.run(["systemctl", *arguments], check=True)


class _OneTarget(Hosts):
    def installed(self):
        return {self.targets.default: self.any()}


def _play(name, case):
    target = Target(name=name, executable=str(_PROGRAM), service=name, config="", database="", format="any", probes=())
    host = Host(Config(target=target, soak=Duration(0), service_manager="systemd"))
    now = [0.0]
    monitor = HealthMonitor(_OneTarget(host.config, host), lambda: now[0], lambda: now[0])
    _systemctl("start", name)
    monitor.observe()
    for step in case.steps:
        run = host.status().run
        if step.startswith("exit"):
            Path(f"/run/{name}.exit").write_text(f"{step.split()[1]}\n")
        elif step.startswith("SIG"):
            os.kill(host.status().pid, signal.Signals[step])
        elif step != "time limit":
            _systemctl("restart" if step == "hang" else step, name)
        if step != "stop" and ALWAYS in case.unit:
            wait_until(lambda run=run: (status := host.status()).pid and status.run != run, f"{name} restarts", 60)
        else:
            wait_until(lambda: not host.status().active, f"{name} ends", 60)
    for _ in range(4):
        now[0] += 100
        monitor.watch(WatchHealth(job="", uid="", target=name, sent_at=now[0], seconds=0, needs_answer=True))
        health = monitor.observe()[name]
    causes = [end.cause.value for end in host.services.ends(host.service)][: len(case.causes)]
    _systemctl("stop", name)
    counted = health.counts.since
    interruptions = counted.exits, min(counted.restarts, len(causes))  # The time limit may have been reached again.
    return {"causes": causes, "state": health.state, "failure": health.failure, "interruptions": interruptions}


def main():
    _PROGRAM.write_text(_SCRIPT)
    _PROGRAM.chmod(0o755)
    for name, case in CASES.items():
        limit = "RuntimeMaxSec=8" if "time limit" in case.steps else ""
        (_UNITS / f"{name}.service").write_text(
            f"[Service]\nExecStart={_PROGRAM} {name}\n{case.unit}\n{limit}\n[Install]\nWantedBy=multi-user.target\n"
        )
    _systemctl("enable", "--runtime", *CASES)  # systemd forgets how a unit has ended if nothing refers to it.
    _systemctl("daemon-reload")
    # One at a time, because systemd drops its messages rather than wait while other cases make journald sync.
    results = {name: _play(name, case) for name, case in CASES.items()}
    print(json.dumps(results))  # noqa: T201


if __name__ == "__main__":
    main()
