"""The labels of Beehive's program, and the doctor's check. tests/e2e/vm/test_selinux.py has a real policy."""

import os

import pytest

from beehive_cli.doctor.findings import Check
from beehive_cli.edge.doctor.selinux import labels_and_denials
from beehive_cli.installer import versions
from modules.upgrader.config import Config
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.program import selinux
from modules.upgrader.host.program.target import TreeProgram
from modules.upgrader.presets import PRESETS

DENIAL = (
    'type=AVC msg=audit(9000.1:7): avc:  denied  { name_connect } for  pid=5 comm="beehive" dest=10000 '
    "scontext=system_u:system_r:init_t:s0 tcontext=system_u:object_r:port_t:s0 tclass=tcp_socket permissive=0"
)


@pytest.fixture
def lib(tmp_path, monkeypatch):
    """Keep the labels in memory, by inode, because only root may set real ones."""
    labels = {}
    monkeypatch.setattr(selinux, "ENFORCE", tmp_path / "enforce")
    monkeypatch.setattr(os, "getxattr", lambda path, _: labels.get(path.stat().st_ino, b"system_u:object_r:lib_t:s0\0"))
    monkeypatch.setattr(os, "setxattr", lambda file, _, value, **__: labels.update({os.stat(file).st_ino: value}))
    selinux.ENFORCE.write_text("1")
    for directory in ("usr/local/lib/beehive", "new", "var/log/audit"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "new/beehive").write_text("program")
    return tmp_path / "usr/local/lib/beehive"


def doctor(root, now=9001):
    return [(one.level, one.message) for one in labels_and_denials(root, now, lambda *_: "", Check("selinux"))]


def test_installing_again_repairs_the_label_that_the_doctor_misses(lib, tmp_path):
    selinux.ENFORCE.unlink()
    versions.switch(Files(), lib, tmp_path / "new", "1")
    assert doctor(tmp_path) == []
    selinux.ENFORCE.write_text("1")
    assert doctor(tmp_path) == [
        ("warning", f"{lib}/1/beehive has the type lib_t, so SELinux may confine or refuse its units")
    ]
    assert [versions.switch(Files(), lib, tmp_path / "new", "1") for _ in range(2)] == [True, False]
    assert doctor(tmp_path)[0][0] == "ok"


def test_self_upgrade_labels_the_program(lib, tmp_path):
    layout = Layout(Config(root=str(tmp_path), service_manager="process", target=PRESETS["beehive"].target))
    TreeProgram(Files(), layout, lambda: None).swap(tmp_path / "new", "v2.0.0", like_installed=True)
    assert (selinux.type_of(lib / "current/beehive"), selinux.type_of(lib / "current")) == ("bin_t", "lib_t")


def test_doctor_names_each_recent_denial_of_beehive_once(lib, tmp_path):
    (tmp_path / "var/log/audit/audit.log").write_text("\n".join((DENIAL, DENIAL, DENIAL.replace("beehive", "other"))))
    message = "SELinux denied beehive (init_t) the access name_connect to tcp_socket 10000 (port_t)"
    assert doctor(tmp_path) == [("warning", message)]
    assert doctor(tmp_path, now=20000)[0][0] == "ok"
