"""What the redaction removes and keeps, and what it costs."""

import contextlib
import logging

import httpx
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from beehive.errors import EXIT_CONFIG, RejectedError
from beehive_cli import keadm
from beehive_cli.doctor.bundle import redacted
from modules.upgrader.kinds.configuration import values
from modules.upgrader.redaction import arguments_of, log_excerpt, parts_of_fields, sanitised, without_values
from tests.support.tools.yardstick import grows_linearly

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
@pytest.mark.exhaustive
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


def test_keadm_does_not_log_the_urls_that_it_requests(tmp_path, caplog):
    caplog.set_level(logging.INFO, "httpx")
    (tmp_path / "edge.yaml").write_text("upgrader: {soak: soon}")
    assert keadm.run(["backup", "edge", "--settings", str(tmp_path / "edge.yaml")]) == EXIT_CONFIG
    with httpx.Client(transport=httpx.MockTransport(lambda _: httpx.Response(200))) as client:
        client.get("https://blobs.example/a?sig=hunter2")
    assert "hunter2" not in caplog.text


@pytest.mark.parametrize("value", ["{PodHostIPs:true,Other:s3cr3t-value}", '{"a": {"PodHostIPs": "s3cr3t-value"}}'])
def test_keys_of_a_map_are_no_secrets_but_its_values_may_be(value):
    line = "unrecognized feature gate: PodHostIPs, s3cr3t-value"

    assert without_values(line, parts_of_fields([value])) == "unrecognized feature gate: PodHostIPs, [removed]"
