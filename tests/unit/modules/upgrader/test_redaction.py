"""What the redaction removes and keeps, and what it costs."""

import contextlib

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from beehive.errors import RejectedError
from modules.console.doctor.bundle import redacted
from modules.upgrader.kinds.configuration import values
from modules.upgrader.redaction import arguments_of, log_excerpt, sanitised, without_values
from tests.support.yardstick import grows_linearly

PIECES = ["pass", "token", "--", "a://", "bearer", "authorization", "eyJ", "-----BEGIN A-----", *"a1-.:=@?/, \n\"'\\{"]
TEXTS = st.lists(st.sampled_from(PIECES), min_size=1, max_size=4).map("".join)


def parsed(text):
    values.seconds(text)
    with contextlib.suppress(RejectedError):
        values.parse(f"[{text}]", "[string]", ("a",), strict=False)


@pytest.mark.parametrize("function", [sanitised, redacted, parsed, lambda text: log_excerpt(text.split("\n"))])
@given(head=TEXTS, part=TEXTS)
@example(head="", part="pass-")
@example(head="", part="a://a:")
@example(head="", part='\\"')
@example(head="", part="1")
def test_cost_is_linear(function, head, part):
    assert grows_linearly(function, head, part)


@pytest.mark.parametrize(
    ("argv", "output", "shown"),
    [
        (["pub", "-P", "hunter2"], "pub -P hunter2 failed", "pub -P [removed] failed"),
        (["pub", "-phunter2"], "hunter2 is wrong", "[removed] is wrong"),
        (["pub", "--word=hunter2"], "--word: hunter2", "--word: [removed]"),
        (["curl", "-u", "me:hunter2"], "hunter2 is wrong", "[removed] is wrong"),
        (["curl", "https://a/b?k=hunter2&x=1"], "no k=hunter2", "no k=[removed]"),
        (["pub", "-P", "/hunter2/x"], "/hunter2/x", "[removed]"),
        (["pub", "-P", "open sesame"], "'open sesame'", "'[removed]'"),
        (["ctl", "restart", "--verbose", "/etc/absent", "v1.2.3"], "restart --verbose /etc/absent v1.2.3", None),
        (["sh", "-c", "echo parking failed"], "parking failed", None),
    ],
)
def test_arguments_are_removed_from_a_commands_output(argv, output, shown):
    assert without_values(output, arguments_of(argv)) == (shown or output)
