"""The logs of failed nodes are redacted, bounded per node and per job, and kept only for the attempt that failed."""

from beehive.api.validation.size import MAX_OBJECT_SIZE, json_size
from beehive.api.values.limits import MAX_LOG_LINE_LENGTH, MAX_LOG_LINES, MAX_LOGS
from beehive_cli.job.logs import lines, missing_log_note
from modules.upgrader.redaction import log_excerpt
from tests.support.fakes.jobs import a_job, nodes, rolled_back, with_spec
from tests.support.taskmanager.planning import settled

FLOOD = ("\x1b" + "<" * 5000,) * 500


def failed(count, log, **meta):
    fleet = nodes(*(f"n{number:03}" for number in range(count)))
    job = settled(a_job(*fleet, concurrency=count, failure_tolerate="1"), nodes=fleet)
    return settled(job, nodes=fleet, node_reports={name: rolled_back(log=log) for name in fleet}), fleet


def test_log_is_shown_for_its_node_until_the_retry():
    job, fleet = failed(1, ("starting", "panic", "panic"))
    assert [one.what for one in lines(job, (), "n000") if one.level == "LOG"] == [
        " 1| starting",
        " 2| panic",
        " 3| panic",
    ]
    assert not [one for one in lines(job, ()) if one.level == "LOG"]
    assert missing_log_note(job, "") == "For the log of a failed node, add --node: n000"
    assert settled(with_spec(job, retry=1), nodes=fleet).status.logs is None


def test_logs_are_bounded_per_node_and_per_job():
    job, _ = failed(MAX_LOGS + 1, ("\x1b" + "x" * 5000,) * 500)
    assert len(job.status.logs) == MAX_LOGS
    assert {(len(log.lines), len(log.lines[0]), log.lines[0][0]) for log in job.status.logs} == {
        (MAX_LOG_LINES, MAX_LOG_LINE_LENGTH, "x")
    }
    assert "beehive edge logs" in missing_log_note(job, f"n{MAX_LOGS:03}")


def test_logs_use_only_the_room_that_the_entries_leave():
    job, _ = failed(450, FLOOD)
    assert 0 < len(job.status.logs) < MAX_LOGS
    assert json_size(job) < MAX_OBJECT_SIZE


def test_excerpt_hides_secrets_that_span_lines():
    body = "MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQC7VJTUt9Us8cKj"
    log = [body, "-----END EC PRIVATE KEY-----", "token=abc", "-----BEGIN EC PRIVATE KEY-----", body, "c2hvcnQ=",
           "-----END EC PRIVATE KEY-----", "", "done"]  # fmt: skip
    assert log_excerpt(log) == ("[removed]", "[removed]", "token=[removed]", "[removed]", "done")
