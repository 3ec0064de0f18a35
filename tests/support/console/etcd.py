"""Published etcd reports for the tests of command output."""

from modules.etcdmanager.decide.members import Memory
from modules.etcdmanager.publish.report import Report, ReportContext, report
from tests.support.etcd.members import NOW, evaluated, observed


def report_of(*arguments: object, memory: Memory | None = None, **context: object) -> Report:
    look = observed(*arguments)  # type: ignore[arg-type]
    given = {"now": NOW, "observer": "the holder of the Lease", **context}
    return report(look, evaluated(look, memory), ReportContext(**given))  # type: ignore[arg-type]
