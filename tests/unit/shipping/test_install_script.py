"""shipping/install.sh on a minimal tree with `--root`: what it links, and what it leaves alone.

tests/integration/packaging/test_tarball.py and tests/e2e/hosts/test_tarball.py run it on whole hosts.
"""

import hashlib
import os
import platform
import shutil
import subprocess
from pathlib import Path

import pytest

from tests import TOP

SHIPPING = TOP / "shipping"
TARGET = "/usr/local/lib/beehive/current/beehive"
NAMES = {"beehive", "kubectl-beehive", "kubectl-nuj", "kubectl_complete-beehive", "kubectl_complete-nuj"}
AS_ROOT = {"id": "echo 0", "chown": "exit 0"}
"""Stubs for the commands that need root, since the test's user owns the target directory."""


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """Build a minimal unpacked tarball."""
    made = tmp_path / "tree"
    (made / "beehive").mkdir(parents=True)
    (made / "units").mkdir()
    texts = {"VERSION": "1.2.3", "ARCH": platform.machine(), "GLIBC": "2.17", "beehive/beehive": "#!/bin/sh",
             "units/beehive-edge.service": "[Unit]", "edge.yaml": "edgehub: {}"}  # fmt: skip
    for name, text in texts.items():
        (made / name).write_text(f"{text}\n")
    for script in ("install.sh", "uninstall.sh"):
        shutil.copy2(SHIPPING / script, made / script)
    files = [path for path in made.rglob("*") if path.is_file() and path.name not in ("install.sh", "SHA256SUMS")]
    sums = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.relative_to(made)}\n" for path in files]
    (made / "SHA256SUMS").write_text("".join(sums))
    (tmp_path / "bin").mkdir()
    for name, script in AS_ROOT.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    return made


def install(tree: Path) -> subprocess.CompletedProcess[str]:
    """Run install.sh with the sibling directory `root` as its root."""
    environment = {"PATH": f"{tree.parent}/bin:{os.environ['PATH']}", "LANG": "C.UTF-8"}
    command: list[str | Path] = [tree / "install.sh", "--root", tree.parent / "root"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)


def links(tree: Path) -> dict[str, str]:
    found = (tree.parent / "root/usr/local/bin").iterdir()
    return {path.name: str(path.readlink()) for path in found if path.is_symlink()}


def test_every_command_links_to_the_current_version(tree: Path) -> None:
    done = install(tree)
    assert done.returncode == 0, done.stderr
    assert links(tree) == dict.fromkeys(NAMES, TARGET)
    lib = tree.parent / "root/usr/local/lib/beehive"
    assert (str((lib / "current").readlink()), str((lib / "tool").readlink())) == ("1.2.3", "1.2.3")
    assert "version 1.2.3 is already installed" in install(tree).stdout


@pytest.mark.parametrize("name", sorted(NAMES))
def test_foreign_link_aborts_the_install_without_changes(tree: Path, name: str) -> None:
    place = tree.parent / "root/usr/local/bin" / name
    place.parent.mkdir(parents=True)
    place.symlink_to("/opt/theirs")
    done = install(tree)
    assert (done.returncode, f"bin/{name} was not installed by Beehive" in done.stderr) == (1, True), done.stderr
    assert links(tree) == {name: "/opt/theirs"}
    assert not (tree.parent / "root/usr/local/lib").exists()


def test_damaged_tree_is_rejected(tree: Path) -> None:
    (tree / "beehive/beehive").write_text("#!/bin/sh\necho evil\n")
    done = install(tree)
    assert (done.returncode, "this tarball is damaged" in done.stderr) == (1, True)
    assert not (tree.parent / "root").exists()
