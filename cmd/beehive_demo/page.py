"""`beehive demo --ui`: a staged rollout of a release that two hosts cannot run, behind the fleet page."""

import contextlib
import re
from collections.abc import Callable, Iterator

from beehive.api.objects import noderollout as api
from beehive_demo import hints
from beehive_demo.children import COMMAND, Child, wait_until
from beehive_demo.cluster import Cluster
from beehive_demo.runner import JOB, ScenarioRunner
from beehive_demo.scenarios import NEW, NEWEST_SCHEMA, HostPlan, Scenario

_SITES = {
    "edge-1": "lab",
    "edge-2": "berlin",
    "edge-3": "oslo",
    "edge-4": "berlin",
    "edge-5": "oslo",
    "edge-6": "lisbon",
}
_INCOMPATIBLE = ("edge-4", "edge-5")
SCENARIO = Scenario(
    "a staged rollout whose release fails in the last stage, and is rolled back",
    tuple(HostPlan(name, schema=NEWEST_SCHEMA + 1) if name in _INCOMPATIBLE else HostPlan(name) for name in _SITES),
    tolerate="0",
)
_ROLLOUT = {
    "selector": {},
    "template": {"version": NEW, "concurrency": SCENARIO.concurrency, "failureTolerate": SCENARIO.tolerate},
    "stages": [
        {"name": "canary", "selector": {"matchLabels": {"site": "lab"}}, "soakSeconds": 10, "approval": api.MANUAL},
        {"name": "early", "selector": {"matchLabels": {"ring": "early"}}, "soakSeconds": 20},
        {"name": "rest"},
    ],
    "onFailure": api.ROLL_BACK,
}


def run_page(runner: ScenarioRunner, print_line: Callable[[str], None]) -> None:
    """Start the page and the rollout, and keep each Node's version current, as a kubelet would, until interrupted."""
    cluster = runner.cluster
    for name, site in _SITES.items():
        cluster.label(name, {"site": site, "ring": "early" if name in ("edge-2", "edge-3") else "standard"})
    with serving(cluster, f"rollouts/{JOB}") as url:
        cluster.create_rollout(JOB, _ROLLOUT)
        print_line(f" Open {url}")
        print_line(" Approve the canary there once it has soaked.")
        print_line(hints.inspection(cluster.directory, "nro,nuj", f"rollout describe {JOB}"))
        print_line(" Press Ctrl-C to stop the demo.")
        runner.report_versions()


@contextlib.contextmanager
def serving(cluster: Cluster, view: str) -> Iterator[str]:
    """Run the fleet page, and yield the URL of one of its views."""
    arguments = (*COMMAND, "ui", "--kubeconfig", str(cluster.directory / "kubeconfig"))
    page = Child("beehive ui", arguments, cluster.directory / "ui.log")
    try:
        address = wait_until(
            lambda: re.search(r"(?P<origin>http://[^\s/]+)/(?P<token>#[^\s/]+)\n", page.log.read_text()),
            60,
            "The page",
            page,
        )
        assert address is not None
        yield f"{address['origin']}/{view}{address['token']}"
    finally:
        page.end()
