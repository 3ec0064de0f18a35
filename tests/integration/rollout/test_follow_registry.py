"""What publishers do to their tags, with a real registry, a real cloud and real agents on the demo's API server."""

import json
import os
import signal
import time
from contextlib import ExitStack

import pytest

from beehive_cli.rollout import actions
from beehive_demo import cluster, hosts, images
from tests.support.samples.noderollouts import REST
from tests.support.servers.registry import PASSWORD, USER, Registry
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(600)]
FIRST = "v1.0.0"
K3S = "v1.33.4+k3s1"
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
TAGS = {"tags": ">=1.0.0"}
STAGES = [
    {"name": "canary", "selector": {"matchLabels": {"role": "canary"}}, "soakSeconds": 0, "approval": "Manual"},
    REST,
]


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    registry = Registry.started(tmp_path_factory.mktemp("registry"), secure=True)
    directory = tmp_path_factory.mktemp("cluster")
    login = directory / "login.json"
    login.write_text(json.dumps({"auths": {registry.address: {"username": USER, "password": PASSWORD}}}))
    access = {"caFile": str(registry.ca_file), "authFile": str(login)}
    digests = {"hosts": [registry.address], **access}
    try:
        with cluster.running(
            directory, digests=digests, rollout={"followInterval": "1s"}, informer={"lease": {}}
        ) as running:
            yield registry, running, access
    finally:
        registry.remove()


class FollowingRollout:
    """One repository, its rollout and its hosts."""

    def __init__(self, servers, directory, stack):
        self.registry, self.cluster, self._access = servers
        self._directory, self._stack = directory, stack
        self.name = f"site-{time.monotonic_ns()}"
        self.image = f"{self.registry.address}/{self.name}"

    def push(self, *tags, prints=None, content="", architecture="amd64"):
        layout = self._directory / "layout"
        for tag in tags:
            program = hosts.program(prints or tag, 1) + f"# {content}\n".encode()
            images.write_layout(layout, "image", tag, {architecture: {hosts.EXECUTABLE: (program, 0o755)}})
            self.registry.copy(f"oci:{layout}:image:{tag}", self.name, tag)

    def delete(self, tag):
        self.registry.skopeo(
            "delete", "--tls-verify=false", f"--creds={USER}:{PASSWORD}", f"docker://{self.image}:{tag}"
        )

    def add_host(self, role="canary", version=FIRST, **target):
        settings = {"images": {**self._access, "allow": [self.image]}, "target": target}
        host = hosts.Host(f"{self.name}-{role}", self._directory / role, self.cluster.cloud, settings)
        self._stack.callback(host.end)
        host.install(hosts.program(version, 1), 1)
        host.start_program()
        self.cluster.add_node(host.name, version)
        self.cluster.label(host.name, {"site": self.name, "role": role})
        token = self._directory / "token"
        token.write_text(self.cluster.cloud.join_token())
        host.join(token)
        host.start_agent()
        return host

    def add_k3s_node(self, version, *, is_server=False):
        """Register a Node without an agent. The test plays its kubelet with `show_version`."""
        self.cluster.add_node(self.name, version)
        self._stack.callback(self.cluster._call, "DELETE", f"/api/v1/nodes/{self.name}")
        self.cluster.label(self.name, {"site": self.name} | ({CONTROL_PLANE: "true"} if is_server else {}))
        self.show_version(version)

    def show_version(self, version):
        patch = {"status": {"nodeInfo": {"kubeletVersion": version}}}
        self.cluster._call("PATCH", f"/api/v1/nodes/{self.name}/status", patch, "application/merge-patch+json")

    def create(self, template=(), **spec):
        template = {"version": FIRST, "image": self.image, **dict(template)}
        selector = {"matchLabels": {"site": self.name}}
        self.cluster.create_rollout(
            self.name, {"selector": selector, "template": template, "stages": [{"name": "all"}], **spec}
        )

    def request(self, action, *arguments):
        annotations = action(self.cluster.rollout(self.name), *arguments)["metadata"]["annotations"]
        self.cluster.change_rollout(self.name, {"metadata": {"annotations": annotations}})

    def wait(self, says="", **expected):
        def matches():
            status = self.cluster.rollout(self.name).status
            has_values = all(getattr(status, name) == value for name, value in expected.items())
            return has_values and says in (status.releases.next if status.releases else "")

        try:
            wait_until(matches, f"the status {expected} {says}", 60, pause=0.3)
        except Exception as error:
            raise AssertionError(f"{error}: {self.cluster.rollout(self.name).status}") from None


@pytest.fixture
def site(servers, tmp_path):
    with ExitStack() as stack:
        yield FollowingRollout(servers, tmp_path, stack)


def content_on(host):
    return (host.directory / hosts.EXECUTABLE).read_text().split()[-1]


@pytest.mark.parametrize("looks_up", [False, True])
def test_tags_without_v_serve_the_template_via_and_offers(site, looks_up):
    host = site.add_host()
    site.push("1.1.0", "1.2.0")
    pins = {"imageDigestGatter": {"registryAPI": {"host": site.registry.address, "token": ""}}} if looks_up else {}
    site.create({"version": "1.2.0", **pins}, via=["1.1.0"], follow=TAGS)
    site.wait(phase="Completed", version="v1.2.0", done="1/1")
    site.push("1.3.0")
    site.wait(phase="Completed", version="v1.3.0", done="1/1")
    assert host.starts() == [FIRST, "1.1.0", "1.2.0", "1.3.0"]


@pytest.mark.parametrize("variant", ["", "-alpine"])
def test_only_tags_of_the_templates_form_are_releases(site, variant):
    host = site.add_host(version=FIRST + variant)
    site.push("v2", "v2.2", "v2.2.0", "v2.2.0-alpine", "v2.3.0-1")
    site.create({"version": FIRST + variant}, follow=TAGS)
    site.wait(phase="Completed", version=f"v2.2.0{variant}", done="1/1")
    assert host.starts() == [FIRST + variant, f"v2.2.0{variant}"]


def test_release_waits_for_its_architecture_and_then_ages_again(site):
    host = site.add_host()
    site.push(FIRST)
    site.push("v1.1.0", architecture="arm64")
    site.create(follow=TAGS | {"minAgeSeconds": 6})
    site.wait(says="built for amd64")
    site.push("v1.1.0")
    site.wait(says="at the earliest", version=FIRST)
    site.wait(phase="Completed", version="v1.1.0", done="1/1")
    assert host.starts() == [FIRST, "v1.1.0"]


def test_failed_release_does_not_hide_a_lower_one(site):
    host = site.add_host()
    site.push("v3.0.0", prints="v0.0.1")
    site.create(follow=TAGS)
    site.wait(phase="Failed")
    site.push("v1.0.1")
    site.wait(phase="Completed", version="v1.0.1", done="1/1")
    assert host.starts() == [FIRST, "v1.0.1"]


@pytest.mark.parametrize("is_gap_seen", [True, False])
def test_replaced_release_waits_for_an_undo_and_a_retry(site, is_gap_seen):
    canary, other = site.add_host(), site.add_host("other")
    site.push(FIRST, "v1.1.0", content="faulty")
    site.push("faulty", prints="v1.1.0", content="faulty")  # A second tag, by which the same image can be deleted.
    site.create(follow=TAGS, stages=STAGES)
    site.wait(phase="AwaitingApproval", version="v1.1.0")
    if is_gap_seen:
        site.delete("v1.1.0")
        site.wait(says="withdrawn")
    site.push("v1.1.0", content="corrected")
    if not is_gap_seen:
        site.delete("faulty")
    site.wait(says="other content")
    site.request(actions.approve, "canary")
    site.wait(reason="ReleaseWithdrawn")
    assert other.starts() == [FIRST]

    site.request(actions.undo)
    site.wait(phase="RolledBack")
    site.request(actions.retry)
    site.wait(phase="AwaitingApproval")  # The earlier approval has ended with the undo.
    assert other.starts() == [FIRST]
    site.request(actions.approve, "canary")
    site.wait(phase="Completed", done="2/2")
    assert content_on(canary) == content_on(other) == "corrected"


def test_program_that_omits_its_variant_is_told_a_setting_that_works(site):
    canary, other = site.add_host(versionArgs=[]), site.add_host("other")
    site.push("v1.1.0-alpine", prints="v1.1.0", content="alpine")
    site.create({"version": "v1.1.0-alpine"}, follow=TAGS, stages=STAGES)
    site.wait(phase="AwaitingApproval")
    site.request(actions.approve, "canary")
    site.wait(phase="Failed")
    assert (canary.starts(), other.starts()) == ([FIRST, "v1.1.0"], [FIRST])
    assert "versionArgs" in site.cluster.rollout(site.name).status.failure.message


def test_host_that_loses_its_version_in_a_job_does_not_jump_over_via(site):
    host = site.add_host(version="v2.0.0")
    site.push("v2.0.0")
    site.create({"version": "v2.0.0"}, via=["v2.0.0"], follow=TAGS)
    site.push("v2.0.1")
    site.wait(phase="Completed", version="v2.0.1", done="1/1")
    os.kill(host.agent.pid, signal.SIGSTOP)  # Its session stays, so the cloud starts it by its last report.
    try:
        site.push("v3.0.0")
        site.wait(version="v3.0.0", reason="Upgrading")
        host.stop_program()
        (host.directory / hosts.EXECUTABLE).write_bytes(hosts.program(FIRST, 1))
        host.start_program()
    finally:
        os.kill(host.agent.pid, signal.SIGCONT)
    wait_until(lambda: site.cluster.rollout(site.name).status.reason != "Upgrading", "the host's answer", 60)
    assert host.starts()[2:] in ([FIRST], [FIRST, "v2.0.0"], [FIRST, "v2.0.0", "v3.0.0"])


def test_host_with_a_later_build_is_not_downgraded(site):
    behind, ahead = site.add_host(version=K3S), site.add_host("other", "v1.33.5+k3s2")
    site.push("v1.33.5-k3s1", prints="v1.33.5+k3s1")
    site.create({"version": K3S}, follow=TAGS)
    site.wait(phase="Completed", version="v1.33.5+k3s1")
    assert (behind.starts(), ahead.starts()) == ([K3S, "v1.33.5+k3s1"], ["v1.33.5+k3s2"])


def test_later_build_replaces_an_offer(site):
    site.add_k3s_node(K3S)
    site.create({"version": K3S}, follow=TAGS | {"minAgeSeconds": 3600})
    for build in ("k3s1", "k3s2"):
        site.push(f"v1.33.5-{build}")
        site.wait(says=f"v1.33.5+{build} begins")
    assert [offer.version for offer in site.cluster.rollout(site.name).status.releases.offered] == ["v1.33.5+k3s2"]


def test_old_manifest_reaches_a_patch_of_the_running_version(site):
    site.add_k3s_node("v1.35.1+k3s1", is_server=True)
    site.push("v1.35.2-k3s1")
    site.create({"version": K3S}, follow=TAGS)
    site.wait(version="v1.35.2+k3s1")


def test_agents_skip_a_release_that_their_servers_have_not_proved(site, servers, tmp_path):
    with ExitStack() as stack:
        agents = FollowingRollout(servers, tmp_path, stack)
        for each in (site, agents):
            each.add_k3s_node(K3S, is_server=each is site)
            each.create({"version": K3S}, follow=TAGS)
            each.wait(phase="Completed")
            each.push("v1.33.5-k3s1")
        site.wait(version="v1.33.5+k3s1")
        site.push("v1.33.6-k3s1")
        site.wait(version="v1.33.6+k3s1")
        site.show_version("v1.33.6+k3s1")
        site.wait(phase="Completed")
        agents.push("v1.33.6-k3s1")
        agents.wait(version="v1.33.6+k3s1", revision=2)
