"""Inventories of a host whose one target has a health."""

from beehive.api.nodes.inventory import Health, Inventory, TargetInfo, encoded
from tests.support.fakes.jobs import AGENT, OLD

EXIT = "exited with code 3"
WELL = Health(state="Healthy", host="Up", usual_absence=0, is_new=True)
CHANGING = Health(reason="a change is in progress", host="Recovering")
CRASHED = Health(state="Down", reason=EXIT, failure=EXIT, host="Up")
DEGRADED = Health(state="Degraded", reason="fails probe ready")


def inventory(health=WELL, version=OLD, name="broker", **more):
    target = TargetInfo(name=name, version=version, health=health, **more)
    return encoded(Inventory(agent_version=AGENT, targets=(target,), default_target=name, allows_reboot=True))
