"""Rollouts in the states from which the tests of evidence, waits and promotions begin."""

from beehive.api.nodes.installed_release import TEMPORARY
from beehive.api.nodes.node import CONTROL_PLANE_LABEL
from tests.support.rollouts.hosts import BROKER, CURRENT
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.noderollouts import CANARY, REST

SOAK = 3600
STOPPED, HEALTHY = {"state": "Down", "reason": "is stopped"}, {"state": "Healthy"}
REGISTRY_DOWN = {"code": "CheckFailed", "reason": f"{TEMPORARY}the registry does not answer", "temporary": True}
KUBEADM_OLD, KUBEADM_NEW = "v1.33.4", "v1.33.5"
K3S_OLD, K3S_PATCH, K3S_NEW, K3S_NEXT = "v1.30.4+k3s1", "v1.30.5+k3s1", "v1.31.1+k3s1", "v1.32.0+k3s1"


def fleet(canaries="a", others=3, agent=CURRENT):
    sim = RolloutSimulation(others)
    for name in canaries:
        sim.add_node(name, agent=agent, canary="true")
    return sim


def start(sim, *, stage=None, template=None, later=(REST,)):
    """Roll the broker out, first to the canaries, with an automatic rollback. Run until something waits."""
    stages = [{**CANARY, "soakSeconds": SOAK, **(stage or {})}, *later]
    sim.apply(template={"target": BROKER, **(template or {})}, stages=stages, onFailure="RollBack")
    sim.run()
    return sim


def soaking(canaries="a", **options):
    sim = start(fleet(canaries), **options)
    assert sim.status.reason == "Soaking"
    return sim


def completed(**template):
    sim = soaking(template=template)
    sim.run(SOAK)
    assert sim.status.phase == "Completed"
    return sim


def broker(sim, name="a"):
    return sim.hosts[name].program(BROKER)


def add_k3s_node(sim, name, role, version=K3S_OLD):
    sim.add_node(name, version, role=role, **({CONTROL_PLANE_LABEL: "true"} if role == "server" else {}))
    sim.hosts[name].has_kubernetes = True
    sim.publish(name)


def kubeadm_rollout(obstacles=None, offline=None, slow=(), **template):
    """Roll a patch out to a control plane and two workers, and run until something waits."""
    sim = RolloutSimulation()
    for name in ("server", "worker-1", "worker-2"):
        sim.add_node(name, KUBEADM_OLD, **({CONTROL_PLANE_LABEL: ""} if name == "server" else {}))
        sim.hosts[name].has_kubernetes = True
        sim.hosts[name].kubeadm = {"runs_kubeadm": True, "control_plane": name == "server"}
        sim.publish(name)
    sim.obstacles = obstacles or {}
    sim.slow.update(slow)
    if offline:
        sim.leave(offline, shuts_down=True)
    sim.apply(template={"version": KUBEADM_NEW, "allowQuorumLoss": True, **template}, plain=True)
    sim.run()
    return sim


def k3s_cluster():
    sim = RolloutSimulation()
    add_k3s_node(sim, "server", "server")
    for name in ("agent-1", "agent-2"):
        add_k3s_node(sim, name, "agent")
    return sim


def roll_out_k3s(sim, role, version, **template):
    """Apply the rollout `servers`, which soaks, or the agents' rollout, which is `sim.rollout`."""
    name, stages = ("servers", [{**REST, "soakSeconds": SOAK}]) if role == "server" else ("north", [REST])
    sim.apply(name, selector={"matchLabels": {"role": role}}, template={"version": version, **template}, stages=stages)
