"""`make bench NAME=expressions`: the CPU time of one check of `waitFor` with 2,000 Pods and 200 waiting nodes.

It includes the start of the child process. The goal is an answer for the next node within 2 s.
"""

import asyncio
import os
import sys

import msgspec

from benchmarks.measure import write
from modules.clients.expressions.evaluation import NodeVariable, evaluate
from modules.clients.kube.any_objects import MAX_OBJECTS

GOAL_SECONDS = 2.0
NODES = [NodeVariable(f"edge-{number}", {f"label-{key}": "value" for key in range(10)}) for number in range(200)]
ELSEWHERE = "!has(object.spec.nodeName) || object.spec.nodeName != node.name"
CASES = {
    "the manual's example": f'object.status.phase in ["Succeeded", "Failed"] || {ELSEWHERE}',
    "conditions that differ in each Pod": f'object.status.conditions.exists(c, c.reason == "Done") || {ELSEWHERE}',
}


def pod(number: int) -> msgspec.Raw:
    """Return a Pod of about 4 kB. Only the last node has none."""
    container = {"name": "main", "env": [{"name": f"VARIABLE_{key}", "value": "x" * 20} for key in range(60)]}
    conditions = [{"type": f"Step{key}", "status": "True", "message": str(number)} for key in range(4)]
    item = {
        "metadata": {"name": f"batch-{number}"},
        "spec": {"nodeName": NODES[number % (len(NODES) - 1)].name, "containers": [container]},
        "status": {"phase": "Running", "conditions": [*conditions, {"type": "Ready", "reason": "Done"}]},
    }
    return msgspec.Raw(msgspec.json.encode(item))


def main() -> None:
    pods = [pod(number) for number in range(MAX_OBJECTS)]
    results = {}
    for name, expression in CASES.items():
        before = sum(os.times()[:4])
        answers = asyncio.run(evaluate(expression, pods, NODES, limit=600))
        seconds = sum(os.times()[:4]) - before
        results[name] = {"cpuSeconds": seconds, "answered": len(answers), "mayStart": answers.count(None)}
        sys.stdout.write(f"{name}: {seconds:.2f} s of {GOAL_SECONDS:g} s, {len(answers)} nodes answered\n")
    write("expressions", results)


if __name__ == "__main__":
    main()
