"""A report as keadm sends it by HTTP POST."""

from tests.support.hub.loopback import UID

VERDICT = {
    "UpgradeID": "job-1", "HistoryID": f"{UID}.1", "NodeName": "edge-a", "FromVersion": "v1.22.1",
    "ToVersion": "v1.23.1", "Status": "upgrade_success", "Reason": "",
}  # fmt: skip
