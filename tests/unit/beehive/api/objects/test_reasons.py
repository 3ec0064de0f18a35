"""A reason code is stored and sent as its text, and the codes of other releases decode."""

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import NodeEntry
from beehive.api.objects.reasons import ReasonCode
from beehive.messages.tasks import TaskReport
from modules.taskmanager import codes


@pytest.mark.parametrize("codec", [msgspec.json, msgspec.msgpack])
@pytest.mark.parametrize(("code", "text"), [(ReasonCode.ROLLED_BACK, "RolledBack"), ("FromLater", "FromLater")])
def test_code_is_encoded_as_its_text(codec, code, text):
    entry = NodeEntry(node_name="a", phase="Failure", reason_code=code)
    report = TaskReport(job="j", uid="u", attempt=1, revision=1, action="", code=code)
    for value in (entry, report):
        assert text in codec.decode(codec.encode(value)).values()
        assert codec.decode(codec.encode(value), type=type(value)) == value
    assert f"{code} {code!r}" == f"{text} '{text}'"


def test_final_report_leads_to_the_declared_phase():
    final = [code for code in ReasonCode if codes.is_final(code)]
    assert {code.phase for code in final} == {"Failure", "Skipped"}
    assert [code for code in final if codes.phase_of(code) != code.phase] == []
