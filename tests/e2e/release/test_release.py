"""`make release` with a real registry, and docs/development/releases.md in a cluster. The tests run in this order."""

import json
import re
import shutil

import pytest

from shipping.toolchain import ARCHITECTURES
from tests import VERSION
from tests.e2e.hosts.conftest import forge
from tests.support.cluster import quickstart
from tests.support.cluster.cluster import SLEEP
from tests.support.cluster.fixtures import cluster, workstation
from tests.support.cluster.quickstart import NEW, OLD
from tests.support.cluster.registry import PASSWORD, PRIVATE, USER
from tests.support.cluster.workstation import BASE_IMAGES, COMMIT
from tests.support.manual.docs import blocks
from tests.support.servers.build import build, kubernetes
from tests.support.servers.old_linux import oldest_root
from tests.support.servers.shipped import edge_file, tarball
from tests.support.tools.waiting import wait_until

__all__ = ["cluster", "forge", "workstation"]
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(2400)]
PAGE = "releases.md"
RELEASE = "make release REGISTRY=registry.example KEY=$HOME/cosign.key"
IMAGES = (f"beehive:{VERSION}", f"beehive-agent:v{VERSION}", f"beehive-installation-package:v{VERSION}")
CHART = f"registry.example/charts/beehive:{VERSION}"


@pytest.fixture(scope="module")
def maintainer(workstation, tmp_path_factory):
    """Return a function that types in a clean clone. What needs the internet has been provided beforehand."""
    for artifact in (tarball("arm64"), edge_file("arm64")):
        shutil.copy(artifact, workstation.clone / "dist")
    workstation.buildah.base(oldest_root("arm64", tmp_path_factory.mktemp("base") / "arm64"), "arm", "arm64")
    workstation.type(f"""
        buildah manifest create list containers-storage:localhost/base containers-storage:localhost/arm
        buildah manifest push --all --rm list docker://{BASE_IMAGES[0]}; buildah rmi {BASE_IMAGES[0]}
        cd; COSIGN_PASSWORD=secret cosign generate-key-pair
    """)
    return lambda script: workstation.type(f"export COSIGN_PASSWORD=secret\n{script}")


def refusal(maintainer, command):
    return maintainer(f"if {command}; then exit 1; fi")


def test_mistakes_are_refused_before_anything_is_pushed(maintainer):
    assert "set REGISTRY to a host" in refusal(maintainer, "make release")
    assert f"tag it as v{VERSION}" in refusal(maintainer, f"{RELEASE} TAG=v9.9.9")
    assert "decrypt" in refusal(maintainer, f"COSIGN_PASSWORD=wrong {RELEASE}")
    assert "?? notes.txt" in refusal(maintainer, f"touch notes.txt; {RELEASE}")
    assert "beehive" not in maintainer("rm notes.txt; oras repo ls registry.example")


def test_one_login_serves_all_tools_and_a_missing_one_is_not_taken_for_an_empty_registry(cluster, maintainer):
    release = f"{RELEASE} ARCH=amd64 REGISTRY={PRIVATE}/team"
    with cluster.registry.private("other:1", [{"/file": b"1"}], SLEEP):
        assert "Check REGISTRY and your login" in refusal(maintainer, release)
        printed = maintainer(
            f"REGISTRY_USER={USER} REGISTRY_PASSWORD={PASSWORD} make login REGISTRY={PRIVATE}/team\n{release}"
        )
    assert f"oci://{PRIVATE}/team/charts/beehive" in printed
    assert PASSWORD not in printed


def test_interrupted_release_is_finished_once_and_only_by_the_same_commit(workstation, maintainer):
    wrapper = workstation.clone.parent / "bin/buildah"
    wrapper.write_text(
        '#!/bin/sh\ncase "$*" in *push*docker://*installation*) exec kill -9 $PPID;; esac\n'
        f'exec {shutil.which("buildah")} "$@"\n'
    )
    wrapper.chmod(0o755)
    assert "Killed" in refusal(maintainer, RELEASE)
    wrapper.unlink()
    assert "not found" in refusal(maintainer, f"oras resolve {CHART}")
    first = maintainer(f"oras resolve registry.example/{IMAGES[0]}").strip()
    assert "for other architectures" in refusal(maintainer, f"{RELEASE} ARCH=amd64")
    assert "from another commit" in refusal(maintainer, f"{COMMIT}; {RELEASE}")

    printed = maintainer(f"git reset -q HEAD~; {RELEASE}")
    assert f"{IMAGES[0]}@{first}" in printed
    assert first in maintainer(f"{printed.splitlines()[-1]} --dry-run")
    assert "already published" in refusal(maintainer, RELEASE)


def test_images_of_both_architectures_are_signed(maintainer):
    verify = "cosign verify --key ~/cosign.pub --insecure-ignore-tlog"
    for image in (f"registry.example/{one}" for one in IMAGES):
        listed = json.loads(maintainer(f"oras manifest fetch {image}"))["manifests"]
        assert [one["platform"]["architecture"] for one in listed] == list(ARCHITECTURES)
        maintainer(f"{verify} {image} " + " ".join(f"{image}@{one['digest']}" for one in listed))
    assert "no signatures" in refusal(maintainer, f"{verify} registry.example/library/debian:bookworm-slim")


def test_user_without_a_clone_verifies_installs_and_upgrades_a_node(cluster, workstation, maintainer, record_property):
    def user(script):
        return workstation.type(f"cd {home}\n{script}")

    (home := workstation.clone.with_name("user")).mkdir()
    for name, version in (("cloud-1", NEW), ("edge-7", OLD)):
        cluster.add_node(name, version)
        cluster.wait_for_node(name, version)
    user(f"cp ~/cosign.pub .; mkdir release; cp {build(kubernetes('kubelet', NEW))} release")
    signed = set(re.findall("sha256:[0-9a-f]{64}", user(*blocks(PAGE, "Verify the signatures"))))
    printed = user("".join((*blocks(quickstart.PAGE, "1. Download a release"), *blocks(quickstart.PAGE, "2. Install"))))
    record_property("transcript", printed)
    assert (printed.count(": OK"), set(re.findall("^Digest: (.*)", printed, re.MULTILINE))) == (10, signed)
    assert f"image: registry.example/{IMAGES[0]}@sha256:" in (home / "configs/install.yaml").read_text()
    assert [json.loads(path.read_text())["bomFormat"] for path in home.glob("*.cdx.json")] == ["CycloneDX"] * 4
    for component, image in zip(("cloud", "agent"), IMAGES, strict=False):
        digest = maintainer(f"oras resolve registry.example/{image}").strip()
        running = {pod["spec"]["containers"][0]["image"] for pod in quickstart.pods_of(cluster, component)}
        assert running == {f"registry.example/{image}@{digest}"}
    wait_until(lambda: quickstart.versions(cluster), "the inventory", 120, pause=1)
    user("".join((*blocks(quickstart.PAGE, "3. Publish the new kubelet"), *blocks(quickstart.PAGE, "4. Upgrade"))))
    cluster.wait_for_node("edge-7", NEW)
    user(*blocks(quickstart.PAGE, "6. Uninstall"))
