"""`make bench NAME=ui`: what one change costs the fleet page at 10,000 Nodes, compared with opening the view.

It uses the cluster of the `nodes` benchmark, a real `beehive ui`, and Chromium. In each round a view is opened, and
then one Node or one entry of a job changes. It counts the bytes received and the browser's main-thread time. The
page of the last release is measured in the same rounds.
"""

import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable
from itertools import product
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, Page, expect

from beehive_cli.job.client import JOBS, NODES
from benchmarks.measure import Goal, ratio, spread, table, write
from benchmarks.nodes import COUNT, fill
from tests.compat.released import RELEASES, Released
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.browser import Ui, chromium, opened

ROUNDS = 7
_JSON_PATCH = "application/json-patch+json"


def _replace(server: ApiServer, path: str, field: str, value: str) -> None:
    operations = [{"op": "replace", "path": field, "value": value}]
    assert server.request("PATCH", f"{path}/status", operations, kind=_JSON_PATCH).status == 200


def _break_node(server: ApiServer, page: Page, turn: int) -> None:
    _replace(server, f"{NODES}/edge-{turn}", "/status/conditions/3/status", "False")
    expect(page.locator(".stats")).to_contain_text(f"{turn + 1} not Ready")


def _fail_entry(server: ApiServer, page: Page, turn: int) -> None:
    _replace(server, f"{JOBS}/from-0", f"/status/nodeStatus/{turn}/phase", "Failure")
    page.wait_for_selector(f'[data-node="edge-{turn}"].bad')


_VIEWS: dict[str, tuple[str, str, Callable[[ApiServer, Page, int], None]]] = {
    "fleet": ("/", "tbody tr", _break_node),
    "job": ("/jobs/from-0", ".cells button", _fail_entry),
}


def _round(server: ApiServer, browser: Browser, ui: Ui, view: str, turn: int) -> dict[str, float]:
    path, content, change = _VIEWS[view]
    with opened(browser, ui.address("/etcd")) as page:
        session, received = page.context.new_cdp_session(page), [0]
        session.on("Network.dataReceived", lambda event: received.append(event["dataLength"]))
        session.send("Network.enable")
        session.send("Performance.enable", {"timeDomain": "threadTicks"})

        def totals() -> tuple[float, float]:
            page.evaluate("new Promise((done) => requestAnimationFrame(() => setTimeout(done)))")
            found: Any = session.send("Performance.getMetrics")["metrics"]
            return sum(received), 1000 * next(one["value"] for one in found if one["name"] == "TaskDuration")

        start = totals()
        page.evaluate("(path) => { history.pushState(null, '', path); dispatchEvent(new Event('popstate')) }", path)
        page.wait_for_selector(content)
        loaded = totals()
        change(server, page, turn)
        changed = totals()
    steps = {"opening": (start, loaded), "one change": (loaded, changed)}
    return {
        f"{view}, {step}, {unit}": after[index] - before[index]
        for step, (before, after) in steps.items()
        for index, unit in enumerate(("bytes", "ms"))
    }


def main() -> None:
    """Measure, and print the table."""
    results: defaultdict[str, list[float]] = defaultdict(list)
    with tempfile.TemporaryDirectory(prefix="beehive-bench-") as name, chromium() as browser:
        server = ApiServer.started(Path(name))
        try:
            fill(server)
            released = Released(RELEASES[-1], Path(name, "released"))
            with (
                Ui(server.kubeconfig, Path(name)) as current,
                Ui(server.kubeconfig, released.directory, command=released.beehive) as former,
            ):
                turns = enumerate([("", current), ("released ", former)] * ROUNDS)
                for (turn, (prefix, ui)), view in product(turns, _VIEWS):
                    for case, value in _round(server, browser, ui, view, turn).items():
                        results[prefix + case].append(value)
        finally:
            server.remove()
    rows = [[case, str(spread(values))] for case, values in results.items()]
    for view, unit in ((view, unit) for view in _VIEWS for unit in ("bytes", "ms")):
        goal = Goal(
            f"{view}: opening / one change, {unit}", f"{view}, opening, {unit}", f"{view}, one change, {unit}", 1
        )
        rows.append([goal.text, str(ratio(goal, results))])
    for case in (f"{view}, {step}, ms" for view in _VIEWS for step in ("opening", "one change")):
        goal = Goal(f"{case} / released", case, f"released {case}", 1)
        rows.append([goal.text, str(ratio(goal, results))])
    sys.stdout.write(f"{table([f'{COUNT:,} Nodes', 'median [range]'], rows)}\n")
    write("ui", results)


if __name__ == "__main__":
    main()
