"""Published etcd reports for the tests of command output."""

from modules.etcdmanager.members import Memory
from modules.etcdmanager.report import Remarks, Report, report
from tests.support.etcd.members import NOW, judged, seen


def told(*arguments: object, memory: Memory | None = None, **remarks: object) -> Report:
    look = seen(*arguments)  # type: ignore[arg-type]
    given = {"now": NOW, "observer": "the holder of the Lease", **remarks}
    return report(look, judged(look, memory), Remarks(**given))  # type: ignore[arg-type]
