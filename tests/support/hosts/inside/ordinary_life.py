"""Plays `tests.support.ordinary_life.CASES` on real systemd, and prints what the agent makes of each as JSON.

It must only be run inside a test host.
"""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from beehive.config import Duration
from modules.upgrader.agent.target_health import TargetHealth
from modules.upgrader.config import Config, Target
from modules.upgrader.host.host import Host
from tests.support.fakes.edge_host import until
from tests.support.ordinary_life import ALWAYS, CASES

_UNITS = Path("/run/systemd/system")
_PROGRAM = Path("/usr/local/bin/exits-on-request")
_SCRIPT = """#!/bin/sh
while [ ! -s "/run/$1.exit" ]; do sleep 0.1; done
read -r code < "/run/$1.exit"; rm "/run/$1.exit"; exit "$code"
"""


def _systemctl(*arguments):
    subprocess.run(["systemctl", *arguments], check=True)


def _play(name, case):
    target = Target(name=name, executable=str(_PROGRAM), service=name, config="", database="", format="any", probes=())
    host = Host(Config(target=target, soak=Duration(0), service_manager="systemd"))
    health = TargetHealth(host, None)
    _systemctl("start", name)
    health.observe(0.0, is_watched=False)
    for step in case.steps:
        run = host.status().run
        if step.startswith("exit"):
            Path(f"/run/{name}.exit").write_text(f"{step.split()[1]}\n")
        elif step != "time limit":
            _systemctl(step, name)
        if step != "stop" and ALWAYS in case.unit:
            until(lambda run=run: (status := host.status()).pid and status.run != run, f"{name} restarts", 60)
        else:
            until(lambda: not host.status().active, f"{name} ends", 60)
    failures = [health.observe(600.0 * number, is_watched=False) for number in range(1, 5)]
    causes = [end.cause.value for end in host.services.ends(host.service)][: len(case.causes)]
    return {"causes": causes, "state": health.health.state, "failure": next(filter(None, failures), "")}


def main():
    _PROGRAM.write_text(_SCRIPT)
    _PROGRAM.chmod(0o755)
    for name, case in CASES.items():
        limit = "RuntimeMaxSec=8" if "time limit" in case.steps else ""
        (_UNITS / f"{name}.service").write_text(f"[Service]\nExecStart={_PROGRAM} {name}\n{case.unit}\n{limit}\n")
    _systemctl("daemon-reload")
    with ThreadPoolExecutor(len(CASES)) as pool:
        results = dict(zip(CASES, pool.map(_play, CASES, CASES.values()), strict=True))
    print(json.dumps(results))  # noqa: T201


if __name__ == "__main__":
    main()
