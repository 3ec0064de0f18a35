"""`beehive edge doctor` on a host with a real agent, hub, registry and target."""

import json
import tarfile
import time

import pytest

from beehive_cli.root import run
from tests.support.servers.processes import free_ports


@pytest.fixture
def doctor(capsys):
    def examine(host, *settings, options=()):
        """Return the exit code, and the findings that are not ok as `level check: message`."""
        capsys.readouterr()
        changed = [f"--set={one}" for one in settings]
        code = run([*changed, "edge", "doctor", "--config", str(host.directory / "edge.yaml"), "-o", "json", *options])
        findings = json.loads(capsys.readouterr().out)["findings"]
        examine.passed = {one["check"] for one in findings if one["level"] == "ok"}
        assert all(one["fix"] for one in findings if one["level"] in ("warning", "error"))
        return code, "\n".join(
            f"{one['level']} {one['check']}: {one['message']}" for one in findings if one["level"] != "ok"
        )

    return examine


def test_each_fault_of_a_host_is_found(fleet, doctor, tmp_path, monkeypatch):
    host, (closed,) = fleet.add_host("edge-1", schema=1), free_ports(1)
    roomy = "upgrader.limits.diskPercent=100"
    assert doctor(host, roomy) == (0, "")
    assert doctor.passed >= {"agent", "identity", "proxy", "hub", "clock", "registry", "disk", "targets"}

    bundle = tmp_path / "bundle.tar.gz"
    code, found = doctor(
        host, f"edgehub.proxy=http://bee:PROXY-SECRET@127.0.0.1:{closed}", options=("--bundle", str(bundle))
    )
    assert code == 1
    assert f"error proxy: the proxy http://127.0.0.1:{closed} cannot be reached" in found
    assert "error hub" in found
    with tarfile.open(bundle) as archive:
        saved = "".join(archive.extractfile(one).read().decode() for one in archive)
    assert f"127.0.0.1:{closed}" in saved
    assert not [one for one in ("PROXY-SECRET", "PRIVATE KEY") if one in saved + found]

    _, found = doctor(
        host, f"upgrader.images.allow=127.0.0.1:{closed}/edgecore", f"upgrader.limits.reserveBytes={10**15}",
        f"upgrader.target.probes=[{{tcp: '127.0.0.1:{closed}'}}]", "upgrader.images.signatures={'**': [/missing.pub]}",
    )  # fmt: skip
    for expected in (
        "warning registry: no registry responds",
        "error disk",
        "warning probes",
        "error registry: The key",
    ):
        assert expected in found

    assert doctor(host, "upgrader.soak=soon")[1].startswith("error settings")

    with monkeypatch.context() as patch:
        real = time.time
        patch.setattr(time, "time", lambda: real() + 7200)
        assert "ahead of the hub's" in doctor(host)[1]

    host.end()
    code, found = doctor(host)
    assert (code, "error agent" in found, "warning targets" in found) == (1, True, True)
