"""The cloud process with an injected bug: planning a job named `trips` raises while its generation is 1.

Run it as `python -m tests.support.fakes.faulty_cloud`, with the arguments of `beehive`.
"""

from beehive.api.objects.nodeupgradejob import JobStatus, NodeUpgradeJob
from beehive_cli import main
from modules.taskmanager.cloud.plan import planner as rounds
from modules.taskmanager.cloud.plan.phases import next_status
from modules.taskmanager.cloud.rules.model import PlanContext


def _trips(job: NodeUpgradeJob, scene: PlanContext) -> JobStatus:
    if job.metadata.name == "trips" and job.metadata.generation == 1:
        raise RuntimeError("a bug in the plan")
    return next_status(job, scene)


if __name__ == "__main__":
    vars(rounds)["next_status"] = _trips
    main()
