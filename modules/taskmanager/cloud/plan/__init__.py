"""The plan of jobs, one pure function: from the objects, the sessions and the news to what each status becomes.

`plan` reads as a table of phases (`phases.py`); each column of that table is a file. Nothing here waits, writes or
remembers: whoever loses everything but the API server's objects plans the same again.
"""

from modules.taskmanager.cloud.plan.model import Fleet, PendingUpdates, Plan, Start
from modules.taskmanager.cloud.plan.phases import begins, registry_to_ask
from modules.taskmanager.cloud.plan.planner import Planner, plan

__all__ = ["Fleet", "PendingUpdates", "Plan", "Planner", "Start", "begins", "plan", "registry_to_ask"]
