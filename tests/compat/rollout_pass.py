"""Make one pass over a rollout with the source that is on the path, and print its next status."""

import sys
from pathlib import Path

import msgspec

from modules.rollout.plan.model import Observed
from modules.rollout.plan.planner import decide
from tests.compat.internals import internal

Node = internal("beehive.api.node:Node")
NodeRollout = internal("beehive.api.noderollout:NodeRollout")
claims = internal("modules.rollout.plan.claims:claims")

if __name__ == "__main__":
    shape = tuple[NodeRollout, dict[str, Node], dict[str, str], float]
    rollout, nodes, reported, now = msgspec.json.decode(Path(sys.argv[1]).read_bytes(), type=shape)
    observed = Observed(now=now, nodes=nodes, online=set(reported), reported=reported)
    decision = decide(rollout, [], claims([rollout], nodes)[rollout.metadata.uid], observed)
    sys.stdout.buffer.write(msgspec.json.encode(decision.status))
