"""`make bench NAME=plan`: the CPU time of the longest planning passes, during which the event loop is blocked.

A job of the largest size is planned when it is created, when it assigns its nodes, and when all of them report at once.
Each time is divided by that of a reference workload. The goal equals 100 ms on a machine where that takes 12 ms.
"""

import time
from typing import Any

from beehive.api.values.limits import MAX_NODES
from benchmarks.measure import spread, table, write
from benchmarks.wave import outcome
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import a_job, fleet, nodes, success
from tests.support.taskmanager.planning import planned, written
from tests.support.tools.yardstick import yardstick

_GOAL, _ROUNDS = 8.3, 9


def main() -> None:
    """Measure, and print the table."""
    selected = names(MAX_NODES)
    job = a_job(*selected, concurrency=MAX_NODES, failure_tolerate="100%")
    uid, known, online = job.metadata.uid, nodes(*selected), fleet(*selected)
    passes: dict[str, dict[str, Any]] = {
        "select the nodes": {},
        "assign the first eighth": {},
        "assign the rest": {},
        "merge every final report": {"reports": {uid: {name: (success(uid=uid),) for name in selected}}},
    }
    ratios: dict[str, list[float]] = {name: [] for name in passes}
    for at, (name, updates) in enumerate(passes.items()):
        for _ in range(_ROUNDS):
            begun = time.process_time()
            plan = planned(job, nodes=known, online=online, at=at, **updates)
            ratios[name].append((time.process_time() - begun) / yardstick())
        job = written(job, plan)
    assert (job.status.phase, job.status.successful) == ("Completed", MAX_NODES)
    rows = [(name, str(spread(one)), outcome(spread(one).median, _GOAL)) for name, one in ratios.items()]
    print(table((f"{MAX_NODES:,} nodes", "times the reference workload", "goal"), rows))
    write("plan", ratios)


if __name__ == "__main__":
    main()
