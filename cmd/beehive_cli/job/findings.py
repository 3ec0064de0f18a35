"""Format the result of a rehearsal."""

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.api.objects.rehearsal import LEFT_OUT, NOT_CHECKED, OBSTACLE, WARNING, Finding
from modules.taskmanager.codes import nodes

_HEADINGS = {
    OBSTACLE: "Obstacle on",
    NOT_CHECKED: "Not checked on",
    WARNING: "Warning for",
    LEFT_OUT: "Nothing to do on",
}
_MAX_NAMED = 5


def has_obstacle(job: NodeUpgradeJob) -> bool:
    """Return whether the job is a rehearsal that shows that the real one would fail."""
    result = job.status.rehearsal
    return result is not None and bool(result.blocked or not result.total)


def describe(job: NodeUpgradeJob, *, everything: bool = False) -> list[str]:
    """Return a summary and an item for each finding. `everything` names all nodes."""
    result = job.status.rehearsal
    if result is None:
        return []
    if not result.total:
        return ["The rehearsal has selected no node."]
    if result.finished < result.total and not result.findings:
        return [f"The rehearsal has checked {result.finished:,} of {nodes(result.total)}."]
    obstacles = f"obstacles on {result.blocked:,}" if result.blocked else "no obstacle on any"
    lines = [f"The rehearsal has found {obstacles} of {nodes(result.total)}, and {result.passed:,} passed all checks."]
    for finding in result.findings:
        lines += [f"{_HEADINGS[finding.verdict]} {_name_nodes(finding, everything)}:", f"  {finding.message}"]
        lines += (f"    {line}" for line in finding.details)
    return lines


def _name_nodes(finding: Finding, everything: bool) -> str:
    named = finding.nodes if everything else finding.nodes[:_MAX_NAMED]
    more = len(finding.nodes) - len(named) + finding.more_nodes
    return ", ".join(named) + (f" and {more:,} more" if more else "")
