"""The planner: a pure function from jobs, nodes, sessions and pending updates to each job's next status.

Nothing in this package waits, writes or keeps state, so a restarted controller derives the same plan from the objects
in the API server.

* `planner` plans all jobs in order, and `model` defines its input and output.
* `phases` computes one job's next status. Start reading there.
* `reports` merges the nodes' reports into their entries.
* `scheduler` picks the nodes to start, `gates` decide whether each may start, and `deadline` times them out.
* `verification` decides whether an upgraded Node is healthy, and requests a rollback if it is not.
* `hold` suspends jobs that are already old when Beehive first sees them.
* `entries` has helpers for node entries, `size` limits their size, and `summary` derives counters and conditions.
* `status_patch`, `cordon`, `commands` and `events` build the job patches, Node patches, node commands and Events.
* `rate_limit` is the token bucket for status writes. It is the one exception: the caller keeps a bucket per job.
"""

from modules.taskmanager.cloud.plan.model import Fleet, PendingUpdates, Plan, Start
from modules.taskmanager.cloud.plan.phases import begins, registry_to_query
from modules.taskmanager.cloud.plan.planner import Planner, plan

__all__ = ["Fleet", "PendingUpdates", "Plan", "Planner", "Start", "begins", "plan", "registry_to_query"]
