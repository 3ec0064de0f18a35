"""A rollout that follows a channel and then tags, with a real kube-apiserver, a real registry and a real agent."""

import json
import re
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from beehive.api.objects.meta import condition
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fleets.real_agents import REPOSITORY, Fleet, assert_runs
from tests.support.manual.guides import fenced, titled, type_guide
from tests.support.rollouts.operator import Operator
from tests.support.samples.noderollouts import manifest
from tests.support.servers.images import installation_package
from tests.support.servers.registry import PASSWORD, USER, Registry
from tests.support.servers.rollout_crd import install
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
NEWEST = "v1.24.0"
TIMEOUT = 120
GUIDE = "from-system-upgrade-controller.md"


@contextmanager
def channel_server(offers):
    """Serve `offers`, which has the version of each path, on loopback. Yield the URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(302 if self.path in offers else 404)
            self.send_header("Location", f"/releases/tag/{offers.get(self.path)}")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.fixture
def secure_registry(tmp_path):
    """A registry of its own, because the test depends on which tags are missing."""
    (tmp_path / "registry").mkdir()
    server = Registry.started(tmp_path / "registry", secure=True)
    yield server
    server.remove()


@pytest.mark.root
def test_releases_arrive_without_a_command(own_apiserver, registry, secure_registry, standin, tmp_path):
    """The host pulls from one registry. The cloud asks only over HTTPS, so it looks in a second one."""
    fleet, operator, offers = Fleet(own_apiserver, registry, standin, tmp_path), Operator(own_apiserver), {}

    host, login = secure_registry.address, tmp_path / "login.json"
    login.write_text(json.dumps({"auths": {host: {"username": USER, "password": PASSWORD}}}))

    def publish(version, *other_tags):
        image = installation_package(standin(version))
        registry.push(REPOSITORY, version, image)
        for tag in (version, *other_tags):
            secure_registry.push(REPOSITORY, tag, image)

    def source_problem():
        source = condition(operator.status().conditions or (), "SourceAvailable")
        return source.message if source else ""

    with channel_server(offers) as url:
        settings = json.loads(fleet.cloud.config.read_text())
        settings["informer"]["lease"] = {}
        settings["rollout"] = {"channels": {"acme": url}, "followInterval": "500ms"}
        settings["digests"] = {"hosts": [host], "caFile": str(secure_registry.ca_file), "authFile": str(login)}
        fleet.cloud.config.write_text(json.dumps(settings))
        install(own_apiserver)
        try:
            fleet.cloud.start()
            fleet.cloud.wait_until_ready(TIMEOUT)
            edge = fleet.add_host("edge-1", schema=0)
            pins = {"registryAPI": {"host": host, "token": ""}}
            template = {"version": OLD, "image": f"{registry.address}/{REPOSITORY}", "imageDigestGatter": pins}
            wanted = manifest(template=template, follow={"channel": "acme/stable"})
            operator.run("create", "-f", "-", "--yes", stdin=json.dumps(wanted))
            wait_until(lambda: "HTTP status 404" in source_problem(), "the channel's error", TIMEOUT)

            offers["/stable"] = NEW
            wait_until(lambda: f"has no {REPOSITORY}:{NEW}" in source_problem(), "the missing image", TIMEOUT)
            assert "It follows channel acme/stable, but cannot take" in operator.run("describe", "north")
            publish(NEW)
            operator.wait(phase="Completed", version=NEW, done="1/1")
            assert_runs(edge, NEW, [OLD, NEW])

            publish(NEWEST, "v2.0.0", "v1.25.0-rc1", "v1.25.0-arm64", "latest")
            operator.edit(follow={"channel": None, "tags": ">=1.0.0 <2.0.0"})
            operator.wait(phase="Completed", version=NEWEST, done="1/1")
            assert_runs(edge, NEWEST, [OLD, NEW, NEWEST])
            assert "no later release is offered" in operator.run("describe", "north")
            assert operator.status().digests == operator.status().releases.taken.digests is not None
        finally:
            fleet.end()


@pytest.mark.root
def test_late_host_gets_the_image_of_each_entry_of_via(own_apiserver, registry, standin, tmp_path):
    fleet, operator = Fleet(own_apiserver, registry, standin, tmp_path), Operator(own_apiserver)
    for version in (NEW, NEWEST):
        registry.push(REPOSITORY, version, installation_package(standin(version)))
    settings = json.loads(fleet.cloud.config.read_text())
    settings["informer"]["lease"] = {}
    fleet.cloud.config.write_text(json.dumps(settings))
    install(own_apiserver)
    try:
        fleet.cloud.start()
        fleet.cloud.wait_until_ready(TIMEOUT)
        fleet.add_host("edge-1", schema=0)
        wanted = manifest(template={"version": NEWEST, "image": f"{registry.address}/{REPOSITORY}"}, via=[NEW])
        operator.run("create", "-f", "-", "--yes", stdin=json.dumps(wanted))
        operator.wait(phase="Completed", version=NEWEST, done="1/1")
        late = fleet.add_host("edge-2", schema=0)
        operator.wait(phase="Completed", done="2/2")
        assert_runs(late, NEWEST, [OLD, NEW, NEWEST])
    finally:
        fleet.end()


@pytest.mark.root
def test_guide_for_users_of_system_upgrade_controller(own_apiserver, registry, standin, tmp_path, pytestconfig):
    """The channel is on loopback. The release stays too young, and the cloud may ask no registry for its image."""
    fleet = Fleet(own_apiserver, registry, standin, tmp_path)
    with channel_server({"/v1.33": "v1.33.5%2Bk3s1"}) as url:
        settings = json.loads(fleet.cloud.config.read_text())
        settings["informer"]["lease"] = {}
        settings["rollout"] = {"channels": {"k3s": url}}
        fleet.cloud.config.write_text(json.dumps(settings))
        install(own_apiserver)
        (tmp_path / "rollouts.yaml").write_text(titled(GUIDE, "rollouts.yaml"))
        try:
            fleet.cloud.start()
            fleet.cloud.wait_until_ready(TIMEOUT)
            type_guide(GUIDE, tmp_path, own_apiserver.kubeconfig, rewrite=pytestconfig.getoption("--rewrite"))
        finally:
            fleet.end()


def test_pattern_for_renovate_finds_the_pinned_version():
    (manager,) = json.loads(fenced(GUIDE, "json"))["customManagers"]
    match = re.search(
        manager["matchStrings"][0].replace("(?<", "(?P<"), titled(GUIDE, "rollouts.yaml, with a pinned version")
    )
    assert match.groupdict() == {
        "datasource": "github-releases",
        "depName": "k3s-io/k3s",
        "currentValue": "v1.33.4+k3s1",
    }
