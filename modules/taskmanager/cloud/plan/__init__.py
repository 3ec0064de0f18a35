"""The planner: a pure function from jobs, nodes, sessions and pending updates to each job's next status.

Nothing in this package waits, writes or keeps state, so a restarted controller derives the same plan from the objects
in the API server.

* `planner` plans all jobs in order. `phases` computes one job's next status; start reading there.
* `reports`, `details` and `logs` merge the nodes' reports into the status, and `size` keeps it small enough.
* `scheduler` picks the nodes to start within `shared_limits`, and `deadline` times them out.
* `gates` lists the rules for when a node may start, among them `control_plane`, `disruption` and those of the features.
* `status_patch` and `events` turn a change of the status into a patch, Events and log lines.
"""

from modules.taskmanager.cloud.plan.planner import Planner, plan
from modules.taskmanager.cloud.rules.model import Fleet, PendingUpdates, Plan

__all__ = ["Fleet", "PendingUpdates", "Plan", "Planner", "plan"]
