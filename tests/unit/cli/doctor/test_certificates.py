"""`beehive edge doctor` agrees with `beehive status` about the certificates of a host's targets."""

import pytest

from beehive_cli.doctor.findings import Check
from beehive_cli.edge.doctor.checks import examine_certificates
from tests.support.samples.certificates import host_with, lay_control_plane, pair, write


@pytest.mark.parametrize(
    ("content", "level", "text"),
    [
        (pair(40.5)[0], "ok", "edgecore: server.crt ends in 40d"),
        (pair(9.5)[0], "warning", "edgecore: server.crt ends in 9d"),
        (pair(-2.5)[0], "error", "edgecore: server.crt expired 2d"),
        (b"damaged", "warning", "edgecore: server.crt cannot be read"),
    ],
    ids=["valid", "ends soon", "expired", "damaged"],
)
def test_certificate_is_judged_and_gets_its_remedy(tmp_path, content, level, text):
    write(tmp_path, "etc/kubeedge/certs/server.crt", content)

    (finding,) = examine_certificates("edgecore", host_with(tmp_path, "edgecore"), Check("certificates"))

    assert finding.level == level
    assert finding.message.startswith(text)
    assert bool(finding.fix) == (level != "ok")


def test_control_plane_is_examined_without_a_write(tmp_path):
    lay_control_plane(tmp_path, 10)
    before = set(tmp_path.rglob("*"))

    findings = list(examine_certificates("kubelet", host_with(tmp_path, "kubelet"), Check("certificates")))

    assert any("kubeadm certs renew all" in finding.fix for finding in findings)
    assert set(tmp_path.rglob("*")) == before
