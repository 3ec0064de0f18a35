"""Today's keadm undoes an upgrade that a released one has made, for each shape of target that the release knew.

Packages need a booted host, so `tests/e2e/hosts/test_released_packages.py` has them.
"""

import json
import shutil
import subprocess
import sys

import pytest

from modules.clients.images import host_architecture
from tests.compat.released import RELEASES, Released
from tests.support.fakes.cut_disk import read
from tests.support.upgrader import image_builder
from tests.support.upgrader.application import lay_files, pip_package
from tests.support.upgrader.broker import FIRST, SECOND, put

pytestmark = pytest.mark.history

IMAGE = "registry.example/app"
TOP = "/opt/app/current"
SHAPES = {
    "file": (RELEASES, {"imagePath": "/release/app"}),
    "link": (RELEASES, {"imagePath": "/release", "link": TOP}),
    "companions": (
        RELEASES[4:],
        {"imagePath": "/release/app", "companions": [f"{TOP}/{name}" for name in ("site-packages", "web", "tool")]},
    ),
    "directory": (RELEASES[5:], {"imagePath": "/release", "directory": TOP}),
}
"""The releases that know each shape, and its settings."""
IN_CI = (("0.6.0", "companions"), (RELEASES[-1].version, "directory"))
CASES = [
    pytest.param(release, shape, marks=() if (release.version, shape) in IN_CI else pytest.mark.exhaustive)
    for shape, (releases, _) in SHAPES.items()
    for release in releases
]


def files_of(version, running):
    program = f"""#!/bin/sh
[ "$1" = --version ] && echo KubeEdge {version} && exit
echo {version} > {running}
while [ -e {running} ]; do sleep 0.1; done
"""
    others = {"tool": version, "web/index.html": version, f"web/{version}.html": version}
    return {"app": program} | others | pip_package("site-packages", "core", version)


@pytest.fixture
def running(tmp_path):
    """The file in which the service notes its version. It runs as long as that exists."""
    yield tmp_path / "running"
    (tmp_path / "running").unlink(missing_ok=True)


@pytest.mark.parametrize(("earlier", "shape"), CASES, ids=str)
@pytest.mark.parametrize("is_used", [pytest.param(False, marks=pytest.mark.exhaustive), True], ids=["as-left", "used"])
def test_upgrade_of_a_release_is_undone(tmp_path, running, earlier, shape, is_used):
    root = tmp_path / "host"
    top = root / TOP[1:]
    if shape == "link":
        top.with_name("first").mkdir(parents=True)
        top.symlink_to("first")
    lay_files(top, files_of(FIRST, running))
    (top / "app").chmod(0o755)
    database = put(root / "srv/db", "old")
    expected = read(top)
    images = image_builder.Layout(tmp_path / "images")
    for version in (FIRST, SECOND):
        files = (
            image_builder.file(f"release/{path}", text.encode()) for path, text in files_of(version, running).items()
        )
        manifest = images.manifest([image_builder.tar(*files)], host_architecture())
        images.name(images.index(manifest), f"{IMAGE}:{version}")
    target = {"executable": f"{TOP}/app", "service": "app", "format": "any", "config": "", "database": "/srv/db"}
    upgrader = {"root": str(root), "serviceManager": "process", "soak": "0s", "target": target | SHAPES[shape][1]}
    upgrader["images"] = {"layout": str(images.directory), "registry": False, "allow": [IMAGE]}
    settings = put(tmp_path / "edge.yaml", json.dumps({"upgrader": upgrader}))

    def keadm(python, *words):
        command = (*python, "-m", "modules.upgrader.tool", *words, "--settings", settings)
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        assert done.returncode == 0, done.stdout
        return done.stdout

    source = Released(earlier, tmp_path / "source")
    keadm(source.python, "upgrade", "edge", "--force", "--toVersion", SECOND, "--image", IMAGE)
    shutil.rmtree(images.directory)
    assert SECOND in (top / "app").read_text()
    database.write_text("new")
    plugin = top / "site-packages/plugin.py"
    if shape == "link" and earlier in RELEASES[:4]:  # Their backups list no files, so nothing is carried back.
        plugin = plugin.resolve()
    if is_used:
        put(plugin, "mine")

    output = keadm((sys.executable,), "rollback", "edge", "--restore-data")

    if is_used:
        assert plugin.read_text() == "mine"
        plugin.unlink()
    assert read(top) == expected, output
    assert database.read_text() == "old"
    assert f"rolled back: {SECOND} → {FIRST}" in output
