"""A long error keeps its beginning, which says what failed, and its end, which says why."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import NodeEntry
from beehive.text import one_line, shortened, utf8_size
from modules.clients.kube import responses
from modules.etcdmanager.probe.errors import describe_error
from modules.informer import events
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.size import fitted
from modules.upgrader import redaction
from modules.upgrader.attempt.result import with_repair_advice
from tests.support.fakes.jobs import a_job

CAUSE = "no space left on device"
ERROR = f"pull failed: {'while reading a layer: ' * 100}{CAUSE}"
PLACES = {
    "agent": (redaction.sanitised, 256),
    "failed rollback": (lambda text: with_repair_advice(text, "v1", "v1", "keadm rollback edge"), 256),
    "last log line": (lambda text: redaction.with_last_log_line("exited", [text]), 256),
    "log line after a long error": (
        lambda text: redaction.with_last_log_line(f"pull failed {'x ' * 200}", [text]),
        256,
    ),
    "status": (one_line, 1024),
    "cloud": (codes.one_line, 256),
    "large job": (
        lambda text: fitted(NodeEntry(node_name="a", phase="Failure", reason=text), a_job("a"), 10, 200).reason,
        200,
    ),
    "event": (events.fitted_note, 1024),
    "proxy's answer": (lambda text: responses.error_message(responses.Reply(502, text.encode())), 200),
    "etcd": (lambda text: describe_error("UNKNOWN", text), 209),
}


@pytest.mark.parametrize("place", PLACES)
def test_both_ends_of_a_long_error_are_kept(place):
    shorten, limit = PLACES[place]
    short = shorten(ERROR)
    assert "pull failed" in short
    assert CAUSE in short
    assert "…" in short
    assert len(short) <= limit


def test_secret_is_redacted_before_shortening():
    text = f"{'x ' * 100}password={'s3cr3t' * 60} {CAUSE}"
    for short in (redaction.sanitised(text), redaction.with_last_log_line("exited", [text])):
        assert "s3cr3t" not in short
        assert CAUSE in short


@given(st.text(), st.integers(-5, 60), st.sampled_from([len, utf8_size]))
def test_limit_holds_and_short_text_is_unchanged(text, limit, size):
    short = shortened(text, limit, size)
    assert size(short) <= max(0, limit)
    assert short == text or size(text) > limit


def test_line_breaks_and_control_characters_become_spaces():
    assert one_line("a\nb\x1b[0m\u2028ü") == "a b [0m ü"


@pytest.mark.parametrize("limit", range(40, 90, 7))
def test_words_stay_whole(limit):
    text = "v1.23.1 did not pass probe cloudcore in time: EdgeCore has not renewed its Node Lease since it started"

    words = shortened(text, limit).replace("…", " ").split()

    assert set(words) <= set(text.split())
