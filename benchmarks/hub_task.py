"""The task message of `make bench NAME=hub`."""

from beehive.messages.tasks import StartTask, TaskSpec

TASK = StartTask(
    job="job-1", uid="11111111-1111-4111-8111-111111111111", attempt=0, lease_seconds=300.0,
    spec=TaskSpec(version="v1.23.1", image="registry.example.org/kubeedge/installation-package"),
)  # fmt: skip
"""The task that is sent to every node."""
