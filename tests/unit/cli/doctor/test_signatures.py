"""`beehive edge doctor` on a host that requires signatures and accepts configuration updates."""

import json

import pytest

from beehive_cli.root import run


@pytest.mark.parametrize(
    ("preset", "fields", "is_signed", "expected"),
    [
        ("edgecore", None, False, None),
        ("edgecore", None, True, "staticPodPath"),
        ("edgecore", [], True, "ok"),
        ("edgecore", ["modules.edgeHub.heartbeat"], True, "ok"),
        ("edgecore", ["Modules.EdgeHub"], True, "websocket.server"),
        ("kubelet", None, True, "ok"),
        ("kubelet", ["maxPods", "static*"], True, "staticPodPath"),
        ("k3s", ["node-label"], True, "ok"),
        ("k3s", ["kubelet-arg+"], True, "kubelet-arg"),
        ("k3s", ["kubelet-arg[2]"], True, "kubelet-arg"),
    ],
)
def test_fields_that_undo_signatures_are_reported(tmp_path, capsys, preset, fields, is_signed, expected):
    (tmp_path / "program").touch()
    target = {"preset": preset, "executable": "/program"} | ({} if fields is None else {"configFields": fields})
    images = {"registry": False, "containerd": False, "allow": [], "signatures": {"**": ["/key"]} if is_signed else {}}
    upgrader = {"root": str(tmp_path), "serviceManager": "process", "target": target, "images": images}
    settings = {"runtime": {"data": str(tmp_path)}, "edgehub": {"identity": str(tmp_path)}, "upgrader": upgrader}
    (tmp_path / "edge.yaml").write_text(json.dumps(settings | {"control": {"socket": str(tmp_path / "s")}}))
    run(["edge", "doctor", "--config", str(tmp_path / "edge.yaml"), "-o", "json"])
    found = [one for one in json.loads(capsys.readouterr().out)["findings"] if one["check"] == "signatures"]
    assert [one["level"] for one in found] == {None: [], "ok": ["ok"]}.get(expected, ["warning"])
    if expected not in (None, "ok"):
        assert expected in found[0]["message"]
        assert "upgrader.target.configFields" in found[0]["fix"]
