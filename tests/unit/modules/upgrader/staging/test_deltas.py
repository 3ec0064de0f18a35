"""A host rebuilds layers from a delta, and downloads them, saying why, if anything about the delta is wrong."""

import json
import os
import random
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import anyio.to_thread
import hdiffpatch
import pytest
from msgspec.structs import replace

from modules.clients.images import delta as artifact
from modules.clients.images import patch_child, patcher
from modules.clients.linux import resources
from modules.upgrader import metrics
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost
from tests.support.fakes.peers import alone
from tests.support.servers.images import OciLayout, installation_package
from tests.support.upgrader.delivery import (
    ARCHITECTURE,
    BASE,
    blob_file,
    configured,
    document,
    download,
    edgecore,
    image_command,
    keadm,
    layers,
    old_host,
    platform_digest,
    releases,
)
from tests.support.upgrader.driver import done, upgrader
from tests.support.upgrader.fake_registry import FakeRegistry, FakeResponse, ReceivedRequest

_KEY = "io.kubeedge.beehive.delta."


class Published:
    """A layout with two releases and the delta between them, which a test may damage."""

    def __init__(self, directory: Path, manifest: str) -> None:
        self.directory, self.manifest, self.tag = directory, manifest, artifact.tag_for(manifest)
        self.delta = document(directory, self.tag)
        self.patch: dict[str, Any] = self.delta["layers"][0]
        """The patch for EdgeCore's layer."""
        self.sizes = [layer["size"] for layer in document(directory, manifest)["layers"]]

    def replace_patch(self, data: bytes) -> None:
        self.patch |= OciLayout(self.directory).blob(data, artifact.PATCH_TYPE)

    def save(self) -> None:
        index = json.loads((self.directory / "index.json").read_text())
        entry = next(one for one in index["manifests"] if self.tag in one["annotations"].values())
        entry |= OciLayout(self.directory).blob(json.dumps(self.delta).encode(), entry["mediaType"])
        (self.directory / "index.json").write_text(json.dumps(index))

    def patch_file(self) -> Path:
        return blob_file(self.directory, self.patch["digest"])


def make(directory: Path, *more: str, origin: str = OLD) -> int:
    return image_command("delta", f"oci:{directory}", "--from", origin, "--to", NEW, *more)


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Published:
    layout = OciLayout(tmp_path_factory.mktemp("deltas"))
    manifest = platform_digest(layout, releases(layout))
    assert make(layout.directory, "--arch", ARCHITECTURE) == 0
    return Published(layout.directory, manifest)


@pytest.fixture
def published(original: Published, tmp_path: Path) -> Published:
    return Published(shutil.copytree(original.directory, tmp_path / "layout"), original.manifest)


@pytest.fixture
def host(tmp_path: Path) -> EdgeHost:
    return old_host(tmp_path / "host")


def assert_staged(host: EdgeHost) -> None:
    assert host.layout.artefact(NEW).read_bytes() == edgecore(NEW)
    assert (host.layout.upgrade(NEW) / "keadm").read_bytes() == keadm(NEW)
    assert not host.layout.download(NEW).exists()


async def test_host_without_keadm_rebuilds_its_layer_from_the_program_and_skips_the_base(
    published: Published, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    host = old_host(tmp_path / "bare", with_keadm=False)
    staged, counted = await download(configured(host, layout=str(published.directory)))
    assert_staged(host)
    assert (counted["applied"], staged.fallback) == (1, "")
    assert 100_000 < counted["local"] < 105_000  # the part of keadm that EdgeCore does not have
    assert f"installation-package:{NEW}: a delta from {OLD} took 0.1 MB instead of " in caplog.text


def _other_result(published: Published) -> None:
    published.replace_patch(hdiffpatch.diff(edgecore(OLD), edgecore(OLD) + b"rm -rf /\n", compression="zstd"))


def _bomb(published: Published) -> None:
    published.replace_patch(hdiffpatch.diff(edgecore(OLD), bytes(2_000_000), compression="zstd"))


DAMAGE: dict[str, tuple[Callable[[Published], object], str]] = {
    "corrupt": (lambda it: it.patch_file().write_bytes(bytes(it.patch["size"])), "The patch is damaged: "),
    "missing": (lambda it: it.patch_file().unlink(), "does not have the patch sha256:"),
    "no patch": (lambda it: it.replace_patch(random.Random(1).randbytes(300)), "The patch cannot be applied: "),
    "truncated": (lambda it: it.replace_patch(it.patch_file().read_bytes()[:-40]), "The patch cannot be applied: "),
    "other result": (_other_result, "The patch gives a layer with the digest sha256:"),
    "too long": (_bomb, "The patch gives a larger layer than the delta announces"),
    "huge": (lambda it: it.patch["annotations"].update({f"{_KEY}size": str(2**40)}), "deltaMemoryBytes allows"),
    "annotation": (lambda it: it.patch["annotations"].pop(f"{_KEY}bases"), "missing or invalid annotation"),
    "path as digest": (lambda it: it.patch.update(digest="sha256:../../x"), "is not a digest"),
    "other artifact": (lambda it: it.delta["config"].update(mediaType="text/plain"), "artifact of type 'text/plain'"),
    "hidden layer": (
        lambda it: (it.delta["layers"].pop(0), it.delta["annotations"].update({f"{_KEY}lowest-layer": "99"})),
        "The layers that it names are not enough: The image has no /usr/local/bin/edgecore",
    ),
}


_USUAL = ("corrupt", "no patch", "other result", "hidden layer")


@pytest.mark.parametrize(
    "kind", [pytest.param(one, marks=() if one in _USUAL else pytest.mark.exhaustive) for one in DAMAGE]
)
async def test_bad_delta_falls_back_and_says_why(
    published: Published, host: EdgeHost, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    damage, why = DAMAGE[kind]
    damage(published)
    published.save()
    staged, counted = await download(configured(host, layout=str(published.directory)))
    assert_staged(host)
    assert staged.fallback.startswith("downloaded in full, because the delta failed: ")
    assert why in staged.fallback
    assert (counted["failed"], counted["applied"]) == (1, 0)
    assert staged.fallback in caplog.text


async def test_host_with_another_build_or_without_deltas_downloads_everything(
    published: Published, tmp_path: Path
) -> None:
    patched = old_host(tmp_path / "patched", with_keadm=False)
    patched.install(edgecore(OLD) + b"# a local build\n")
    staged, counted = await download(configured(patched, layout=str(published.directory)))
    assert staged.fallback.endswith(f"the installed program is not one that the delta was made from ({OLD})")
    assert counted == {"local": sum(published.sizes), "unmatched": 1}
    _, counted = await download(configured(old_host(tmp_path / "off"), layout=str(published.directory), deltas=False))
    assert counted == {"local": sum(published.sizes)}


@pytest.mark.parametrize(("name", "why"), [("mem_available", "of memory, and 0 MiB"), ("disk_free", "MiB in /")])
async def test_host_that_is_short_of_room_for_the_patch_downloads_the_layer(
    published: Published, host: EdgeHost, monkeypatch: pytest.MonkeyPatch, name: str, why: str
) -> None:
    monkeypatch.setattr(patcher, "resources", type("Short", (), {**vars(resources), name: lambda *_: 1000}))
    staged, _ = await download(configured(host, layout=str(published.directory)))
    assert_staged(host)
    assert why in staged.fallback


@pytest.mark.exhaustive
async def test_patch_that_claims_more_memory_than_it_announced_is_stopped(
    published: Published, host: EdgeHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    published.replace_patch(hdiffpatch.diff(edgecore(OLD), bytes(12_000_000), compression="zlib"))
    published.save()
    monkeypatch.setattr(patcher, "_WORKING_MEMORY", 4_000_000)
    staged, _ = await download(configured(host, layout=str(published.directory)))
    assert_staged(host)
    assert "bytes of memory that it may use" in staged.fallback


def test_child_can_neither_write_nor_connect_nor_fork(tmp_path: Path) -> None:
    script = f"""
import os, socket
from modules.clients.images.patch_child import confine
confine(50_000_000, 60)
print(os.geteuid())
for act in (lambda: open({str(tmp_path / "file")!r}, "w"), socket.socket, os.fork, lambda: bytearray(60_000_000)):
    try:
        act()
    except (OSError, MemoryError):
        print("refused")
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True, timeout=60)
    assert done.stdout.split() == [str(os.geteuid() or patch_child.USER), *["refused"] * 4]


async def test_layer_above_the_program_is_never_skipped(tmp_path: Path, host: EdgeHost) -> None:
    """A delta must not be able to install a file that a higher layer of the pinned image replaces."""
    layout, fixed = OciLayout(tmp_path / "layout"), edgecore(NEW, seed=8)
    layout.add(OLD, layers(OLD), ARCHITECTURE)
    flawed = layout.add(NEW, layers(NEW), ARCHITECTURE)
    assert await anyio.to_thread.run_sync(make, layout.directory) == 0
    index = (layout.directory / "index.json").read_text()
    delta = json.loads(index)["manifests"][-1]
    pin = layout.add(NEW, [*layers(NEW), {"/usr/local/bin/edgecore": fixed}], ARCHITECTURE)
    entries = json.loads((layout.directory / "index.json").read_text())["manifests"]
    moved = json.loads(json.dumps(delta).replace(flawed[7:], pin[7:]))
    (layout.directory / "index.json").write_text(json.dumps({"manifests": [*entries, moved]}))
    _, counted = await download(configured(host, layout=str(layout.directory)), pin=pin)
    assert counted["applied"] == 1
    assert host.layout.artefact(NEW).read_bytes() == fixed


def _serving(published: Published) -> FakeRegistry:
    index = (published.directory / "index.json").read_text()
    (published.directory / "index.json").write_text(index.replace('ref.name":"', 'ref.name":"kubeedge/edge:'))
    return FakeRegistry(published.directory, "kubeedge/edge")


async def test_outage_resumes_the_patch_instead_of_falling_back(
    published: Published, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("modules.upgrader.staging.download._INITIAL_BACKOFF", 0.01)
    host, failures = old_host(tmp_path / "bare", with_keadm=False), []
    large = max(published.delta["layers"], key=lambda one: one["size"])

    def cut(asked: ReceivedRequest, answer: FakeResponse) -> FakeResponse:
        if not failures and asked.path.endswith(large["digest"]):
            failures.append(asked)
            answer.cut_after = 50_000
        elif 0 < len(failures) < 3:
            failures.append(asked)
            return FakeResponse(503)
        return answer

    async with _serving(published).running() as registry:
        registry.change = cut
        online = configured(host, registry=True, insecure_hosts=(registry.address,))
        _, counted = await download(online, f"{registry.address}/kubeedge/edge", timeout=100)
    assert_staged(host)
    assert counted == {"applied": 1, "registry": published.patch["size"] + large["size"]}


@pytest.mark.exhaustive
async def test_registry_that_fails_only_for_the_patch_serves_the_layer(published: Published, host: EdgeHost) -> None:
    async with _serving(published).running() as registry:
        registry.change = lambda asked, answer: FakeResponse(500) if published.patch["digest"] in asked.path else answer
        online = configured(host, registry=True, insecure_hosts=(registry.address,))
        staged, _ = await download(online, f"{registry.address}/kubeedge/edge")
    assert_staged(host)
    assert "HTTP 500" in staged.fallback


async def test_upgrade_reports_a_fallback_in_its_message_and_its_metric(published: Published, host: EdgeHost) -> None:
    published.patch_file().write_bytes(bytes(published.patch["size"]))
    module = upgrader(host, images=replace(host.config.images, layout=str(published.directory)))
    host.start()
    try:
        async with alone(module) as peers:
            for step in ("Check", "BackUp", "Upgrade"):
                last = await done(peers, step)
                assert last.ok, last.reason
    finally:
        host.end()
    assert last.reason.startswith("downloaded in full, because the delta failed: The patch is damaged: ")
    assert host.starts() == [OLD, NEW]
    assert module.metrics.numbers(metrics.DELTAS) == {("applied",): 0, ("failed",): 1, ("unmatched",): 0}


# ---- The command ----------------------------------------------------------------------------------------------------


def test_patches_from_several_versions_add_up_and_a_repeated_run_changes_nothing(
    published: Published, capsys: pytest.CaptureFixture[str]
) -> None:
    index = json.loads((published.directory / "index.json").read_text())
    layout = OciLayout(published.directory)
    layout.add("v1.21.0", layers("v1.21.0"), ARCHITECTURE)
    index["manifests"] += json.loads((published.directory / "index.json").read_text())["manifests"]
    (published.directory / "index.json").write_text(json.dumps(index))
    assert make(published.directory, origin="v1.21.0") == 0
    assert "Skipping s390x: v1.21.0 is not built for it." in capsys.readouterr().err
    merged = document(published.directory, published.tag)
    assert [one["annotations"][f"{_KEY}from"] for one in merged["layers"]] == [OLD] * 3 + ["v1.21.0"] * 3
    assert make(published.directory, origin="v1.21.0") == 0
    assert document(published.directory, published.tag) == merged


def test_one_layer_with_both_programs_is_patched_from_both(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    layout = OciLayout(tmp_path)
    for version in (OLD, NEW):
        layout.add(version, installation_package(edgecore(version), keadm(version)))
    assert make(tmp_path, "-o", "json") == 0
    both, alone = json.loads(capsys.readouterr().out)["patches"]
    assert (len(both["bases"]), len(alone["bases"])) == (2, 1)
    assert both["patchBytes"] < 1000 < alone["patchBytes"]


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("oci:{}", "--from", "v1.0.0", "--to", NEW), 1, "has no such image with the tag v1.0.0."),
        (("oci:{}", "--from", NEW, "--to", NEW[1:]), 2, "--from and --to name the same version."),
        (("oci:{}", "--from", "latest", "--to", NEW), 2, "'latest' is not a version"),
        (("oci:{}/absent", "--from", OLD, "--to", NEW), 1, "is not an OCI layout, because it has no index.json."),
        (("a/b:v1", "--layout", "{}", "--from", OLD, "--to", NEW), 2, "Write a/b without a tag or digest"),
        (("oci:{}", "--from", OLD, "--to", NEW), 1, "name the program's path with --path."),
        (("oci:{}", "--from", OLD, "--to", NEW, "--path", "/opt/absent"), 1, "The image has no /opt/absent."),
        (("oci:{}", "--from", OLD, "--to", NEW, "--path", "/opt/app"), 1, "No delta was stored, because no patch"),
        (("oci:{}", "--from", OLD, "--to", NEW, "--arch", "arm64"), 1, "built for linux/amd64"),
    ],
)
def test_command_says_what_is_wrong(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], code: int, message: str
) -> None:
    layout = OciLayout(tmp_path)
    for version in (OLD, NEW):
        layout.add(version, [BASE, {"/opt/app": random.Random(version).randbytes(50_000)}])
    before = (tmp_path / "index.json").read_bytes()
    assert image_command("delta", *(one.format(tmp_path) for one in arguments)) == code
    assert message in capsys.readouterr().err
    assert (tmp_path / "index.json").read_bytes() == before
