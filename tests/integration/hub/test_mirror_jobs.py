"""Jobs through the mirror with real processes. The hosts have the settings that they had without a mirror."""

import json
import os
import re
import shutil

import pytest

from beehive_demo.children import http_get
from beehive_demo.cloud import reserved_port
from tests.support.fleets.real_agents import NEW, OLD, REPOSITORY, assert_runs
from tests.support.servers.images import installation_package
from tests.support.tools.waiting import wait_until


def restart_cloud(fleet, **mirror):
    """Kill the cloud, and start it with these settings of its mirror and an empty cache, as another replica has."""
    settings = json.loads(fleet.cloud.config.read_text())
    settings["cloudhub"]["mirror"] = {"enabled": True, "insecureHosts": [fleet.registry.address], **mirror}
    fleet.cloud.process.kill()
    shutil.rmtree(fleet.cloud.directory / "data/cloudhub/mirror", ignore_errors=True)
    fleet.cloud.config.write_text(json.dumps(settings))
    fleet.cloud.start()
    fleet.cloud.wait_until_ready()


def downloaded(host):
    return sum(path.stat().st_size for path in host.directory.glob("var/lib/beehive/upgrader/downloads/*/*"))


@pytest.mark.exhaustive
def test_download_resumes_at_a_new_leader_and_a_refused_image_comes_from_the_registry(fleet, standin, tmp_path):
    """The first image's registry does not exist: the hub has it in a layout, and looks up its digest there."""
    registry, layout, padding = fleet.registry, tmp_path / "layout", 8 << 20
    name = f"127.0.0.1:{reserved_port(fleet)}/offline"
    registry.push("mirror/jobs", NEW, [{"/padding": os.urandom(padding)}, *installation_package(standin(NEW))])
    source = f"docker://{registry.address}/mirror/jobs:{NEW}"
    registry.skopeo("copy", "--preserve-digests", "--src-tls-verify=false", source, f"oci:{layout}:{name}:{NEW}")
    restart_cloud(fleet, allow=[], layout=str(layout), maxBytesPerSecond=100_000)
    host = fleet.add_host("edge-1", schema=0, online=False)
    settings = host.settings()
    settings["upgrader"]["images"]["allow"].append(name)
    (host.directory / "edge.yaml").write_text(json.dumps(settings))
    host.start_agent()
    wait_until(host.is_connected, "edge-1 is connected", 60)

    lookup = {"registryAPI": {"host": name.partition("/")[0], "token": ""}}
    fleet.apply_job("offline", image=name, nodeNames=["edge-1"], onOffline="Wait", imageDigestGatter=lookup)
    wait_until(lambda: downloaded(host) > 100_000, "the download has begun", 60)
    assert_runs(host, OLD, [OLD])
    restart_cloud(fleet, allow=[], layout=str(layout))
    status = fleet.wait_for_end("offline")["status"]
    assert status["digests"]["amd64"] == json.loads((layout / "index.json").read_text())["manifests"][0]["digest"]
    assert_runs(host, NEW, [OLD, NEW])
    assert padding < read_from(host)["hub"] < sum(path.stat().st_size for path in layout.glob("blobs/*/*"))

    fleet.push("v1.24.0")
    fleet.apply_job("direct", version="v1.24.0", nodeNames=["edge-1"], onOffline="Wait")
    fleet.wait_for_end("direct")
    assert_runs(host, "v1.24.0", [OLD, NEW, "v1.24.0"])
    assert read_from(host)["registry"] > 0
    assert f"{REPOSITORY} is not in cloudhub.mirror.allow" in fleet.cloud.log.read_text()


def read_from(host):
    """Return the bytes that the agent has downloaded, by kind of source."""
    address = (host.directory / "var/lib/beehive/admin.address").read_text().strip()
    text = http_get(f"http://{address}/metrics", timeout=30).text
    found = re.findall(r'^beehive_download_bytes_total\{source="(\w+)"\} (\S+)', text, re.MULTILINE)
    return {source: float(size) for source, size in found}
