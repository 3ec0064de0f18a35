"""What the installer's Pod wants on a host, and how a change is undone. tests/e2e/cluster runs it on real hosts."""

import json
import shutil
import subprocess

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from beehive.errors import ConfigError, RejectedError
from beehive_cli.installer.layout import Layout
from beehive_cli.installer.package import Package
from beehive_cli.installer.pod import joining, reconcile, request, wanted
from beehive_cli.installer.pod.request import DesiredState, Pod
from beehive_cli.installer.pod.trial import Trial
from modules.edgehub import identity
from modules.edgehub.config import Config as Uplink
from modules.upgrader.host.files import Files
from tests import TOP
from tests.support.upgrader.broker import put

STRICT = {"edgehub": {"servers": ["hub:1"]}, "upgrader": {"soak": "1m", "images": {"requireDigest": True}}}


@pytest.fixture
def layout(tmp_path):
    made = Layout(tmp_path / "host")
    for directory in (made.etc, made.units):
        directory.mkdir(parents=True)
    return made


@pytest.fixture
def package(tmp_path):
    shutil.copytree(TOP / "configs/systemd", tmp_path / "package/units")
    shutil.copy(TOP / "configs/edge.yaml", tmp_path / "package")
    return Package(tmp_path / "package")


def effective(layout, package, config, **files):
    return wanted.validated(layout, wanted.settings(layout, package, DesiredState(config=config, files=files)))


def test_new_host_has_no_setting_that_outranks_the_cluster(layout, package):
    settings = effective(layout, package, STRICT)
    assert (settings["edgehub"].servers, settings["upgrader"].images.require_digest) == (("hub:1",), True)
    assert list(layout.etc.iterdir()) == [], "validating writes nothing"


@pytest.mark.parametrize("commit", ["60e62f8", "98f43fa", "HEAD"])
@pytest.mark.parametrize(
    ("hub", "used"), [("own.example:30100", "own.example:30100"), ("cloud.example:10000", "hub:1")]
)
@pytest.mark.history
def test_defaults_in_a_shipped_file_do_not_outrank_the_cluster(layout, package, commit, hub, used):
    shipped = subprocess.check_output(["git", "show", f"{commit}:configs/edge.yaml"], cwd=TOP, text=True)
    layout.settings.write_text(shipped.replace("cloud.example:10000", hub))
    assert effective(layout, package, {})["upgrader"] == wanted.validated(layout, {})["upgrader"]
    settings = effective(layout, package, STRICT)
    assert (settings["upgrader"].soak, settings["upgrader"].images.require_digest) == (60, True)
    assert settings["edgehub"].servers == (used,)


def test_edited_file_is_kept_and_outranks_the_cluster(layout, package):
    layout.settings.write_text((TOP / "configs/edge.yaml").read_text().replace("soak: 30s", "soak: 31s"))
    assert layout.settings not in wanted.settings(layout, package, DesiredState(config=STRICT))
    assert effective(layout, package, STRICT)["upgrader"].soak == 31
    outranked = ["edgehub.servers", "upgrader.soak", "upgrader.images.requireDigest"]
    assert wanted.outranked(layout, DesiredState(config=STRICT)) == outranked


def test_invalid_setting_is_refused_even_if_the_host_outranks_it(layout, package):
    layout.settings.write_text("upgrader: {soak: 1s}")
    with pytest.raises(ConfigError, match=r"50-cluster\.yaml line 3 upgrader\.soak"):
        effective(layout, package, {"upgrader": {"soak": "soon"}})


def deliver(layout, package, **files):
    for path, text in wanted.settings(layout, package, DesiredState(files=files)).items():
        put(path, text)


def test_only_files_that_are_as_the_pod_delivered_them_are_removed(layout, package, monkeypatch):
    deliver(layout, package, ours="key", adopted="key")
    for name in ("theirs", "adopted", "directory/key"):
        put(layout.delivered / name, "the administrator's")
    changes = wanted.differing(wanted.settings(layout, package, DesiredState()))
    assert changes == {layout.delivered / "ours": None, layout.delivery_record: None}
    monkeypatch.setattr(reconcile.Agent, "require_idle", lambda _: None)
    monkeypatch.setattr("os.sync", lambda: None)
    reconcile.remove(layout)
    assert {path.name for path in layout.delivered.iterdir()} == {"theirs", "adopted", "directory"}


def test_named_files_must_be_delivered_and_usable(layout, package):
    config = {"upgrader": {"images": {"signatures": {"**": [str(layout.delivered / "key")]}}}}
    key = (
        ec.generate_private_key(ec.SECP256R1())
        .public_key()
        .public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    )
    deliver(layout, package, key=key.decode())
    effective(layout, package, config, key=key.decode())
    with pytest.raises(RejectedError, match=r"agent\.files has no key"):
        effective(layout, package, config)
    with pytest.raises(RejectedError, match="cannot be used as a key"):
        effective(layout, package, config, key="text")


def test_only_files_that_differ_are_changed(layout, package):
    deliver(layout, package, **dict.fromkeys(("same", "edited", "withdrawn"), "one\r\n"))
    files = {"same": "one\r\n", "edited": "two", "new": ""}
    changes = wanted.differing(wanted.settings(layout, package, DesiredState(files=files)))
    delivered = {path.name: text for path, text in changes.items() if path.parent == layout.delivered}
    assert delivered == {"edited": "two", "new": "", "withdrawn": None}


def test_masked_unit_is_respected(layout, package):
    (layout.units / "beehive-edge.service").symlink_to("/dev/null")
    with pytest.raises(RejectedError, match=r"systemctl unmask beehive-edge\.service"):
        wanted.units(layout, package)


def test_file_name_cannot_leave_its_directory(tmp_path):
    (tmp_path / "request").write_text(json.dumps({"files": {"../edge.yaml": ""}}))
    with pytest.raises(RejectedError, match="is not a file name"):
        request.read(tmp_path, "edge-1")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_token_may_come_from_a_file_that_windows_has_saved(tmp_path, encoding):
    (tmp_path / "request").write_text("{}")
    (tmp_path / "uid").write_text("1")
    (tmp_path / "ca").write_text("digest\r\n", encoding)
    (tmp_path / "token").write_text("a.b.c\r\n", encoding)
    assert request.read(tmp_path, "edge-1").token == "digest.a.b.c"


def test_another_process_can_undo_a_trial(layout):
    edited, removed, added, link = (layout.etc / name for name in ("edited", "removed", "added", "link"))
    edited.write_bytes(b"\xff")
    edited.chmod(0o644)
    removed.write_text("")
    link.symlink_to("0.1.0")
    Trial(Files(), layout).begin((edited, removed, added, link))
    for path in (edited, removed, link):
        path.unlink()
    edited.write_text("new")
    added.write_text("new")
    link.symlink_to("0.3.0")

    later = Trial(Files(), layout)
    assert later.is_open
    later.restore()
    later.end()
    assert (edited.read_bytes(), edited.stat().st_mode & 0o777, removed.read_text()) == (b"\xff", 0o644, "")
    assert (added.exists(), str(link.readlink()), later.is_open) == (False, "0.1.0", False)


@pytest.mark.parametrize(
    ("ca", "server", "is_foreign"),
    [("ours", "alias:1", False), ("earlier", "hub:1", False), ("other", "other:1", True)],
)
def test_host_of_another_cloud_is_left_alone(tmp_path, ca, server, is_foreign):
    identity.store(tmp_path, identity.About("edge-1", ca=ca), b"", b"", b"")
    pod, uplink = (
        Pod("edge-1", "uid", DesiredState(config=STRICT), "ours.a.b.c"),
        Uplink(identity=str(tmp_path), servers=(server,)),
    )
    assert joining.has_identity(pod, uplink)
    assert not joining.has_identity(pod._replace(node="clone"), uplink)
    if is_foreign:
        with pytest.raises(RejectedError, match="has joined another cloud, at other:1"):
            joining.require_this_cloud(pod, uplink)
    else:
        joining.require_this_cloud(pod, uplink)
