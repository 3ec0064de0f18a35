"""The etcd view: the report that `beehive etcd status` prints."""

from collections.abc import Mapping

from beehive_cli.etcd import status
from beehive_cli.ui.cluster import Snapshot
from beehive_cli.ui.views import Parts


def etcd_view(snapshot: Snapshot, _parameters: Mapping[str, str], now: float) -> Parts:
    """Return the report and whether it can be trusted, or why there is none."""
    report = snapshot.records.report
    if isinstance(report, str):
        return {"missing": report, "isOff": not snapshot.records.is_report_unreadable}
    return {
        "report": status.with_turn(report, snapshot.records.turn),
        "stale": bool(status.stale(report, now) or snapshot.outage),
    }
