"""`edgehub.proxy` applies to all of a host's traffic, and its password is never printed."""

import json

import pytest

from beehive_cli.root import run


@pytest.mark.parametrize(("more", "expected"), [("", "http://***@p:1"), ("upgrader: {proxy: 'q:2'}", "q:2")])
def test_upgrader_uses_the_agents_proxy_unless_it_has_its_own(tmp_path, capsys, more, expected):
    (tmp_path / "edge.yaml").write_text(f"edgehub: {{proxy: 'http://bee:hunter2@p:1'}}\n{more}")
    assert run(["config", "show", str(tmp_path / "edge.yaml"), "-o", "json"]) == 0
    shown = json.loads(capsys.readouterr().out)
    assert (shown["edgehub"]["proxy"], shown["upgrader"]["proxy"]) == ("http://***@p:1", expected)


def test_invalid_proxy_is_reported_with_its_line(tmp_path, capsys):
    (tmp_path / "edge.yaml").write_text("edgehub:\n  proxy: socks5://bee:hunter2@p:1\n")
    assert run(["config", "check", str(tmp_path / "edge.yaml")]) == 78
    error = capsys.readouterr().err
    assert "line 2" in error
    assert "hunter2" not in error
