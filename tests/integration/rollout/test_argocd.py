"""The shipped Argo CD health check, run by Lua 5.1, the language version of Argo CD's interpreter."""

import json
import subprocess

import msgspec
import pytest
import yaml

from beehive.api.objects.noderollout import GROUP, KIND
from beehive_cli.rollout import actions
from tests import TOP
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.noderollouts import REST

pytestmark = pytest.mark.root

SCRIPT = yaml.safe_load((TOP / "configs/argocd/health.yaml").read_text())["data"][
    f"resource.customizations.health.{GROUP}_{KIND}"
]


def as_lua(value):
    if isinstance(value, dict):
        return "{" + ", ".join(f"[{json.dumps(key)}] = {as_lua(one)}" for key, one in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "{" + ", ".join(map(as_lua, value)) + "}"
    return json.dumps(value, ensure_ascii=False)


def health(rollout):
    program = f"obj = {as_lua(msgspec.to_builtins(rollout))}\nprint((function()\n{SCRIPT}\nend)().status)"
    done = subprocess.run(["lua5.1", "-"], input=program, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_health_follows_the_statuses_that_the_controller_writes():
    sim = RolloutSimulation(3)
    sim.apply(stages=[{"name": "canary", "size": 1, "approval": "Manual"}, REST])
    assert health(sim.rollout) == "Progressing"
    sim.turn()
    assert health(sim.rollout) == "Progressing"
    sim.run()
    assert health(sim.rollout) == "Suspended"
    sim.annotate(actions.approve(sim.rollout, "canary"))
    sim.run()
    assert health(sim.rollout) == "Healthy"
    sim.failing = set(sim.nodes)
    sim.apply(template={"version": "v1.24.0"})
    assert health(sim.rollout) == "Progressing", "the status is that of the previous generation"
    sim.run()
    assert health(sim.rollout) == "Degraded"
