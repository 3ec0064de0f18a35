"""What publishers do to their tags, with a real registry, a real cloud and real agents on the demo's API server."""

import json
import time
from contextlib import ExitStack

import pytest

from beehive_cli.console.rollout import actions
from beehive_cli.demo import cluster, hosts, images
from tests.support.noderollouts import REST
from tests.support.servers.processes import wait_until
from tests.support.servers.registry import PASSWORD, USER, Registry

pytestmark = [pytest.mark.system, pytest.mark.exhaustive, pytest.mark.timeout(600)]
FIRST = "v1.0.0"
TAGS = {"tags": ">=1.0.0"}
STAGES = [{"name": "canary", "selector": {"matchLabels": {"role": "canary"}}, "approval": "Manual"}, REST]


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


class Site:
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

    def add_host(self, role="canary", version=FIRST):
        settings = {"images": {**self._access, "allow": [self.image]}}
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

    def create(self, template=(), **spec):
        template = {"version": FIRST, "image": self.image, **dict(template)}
        selector = {"matchLabels": {"site": self.name}}
        self.cluster.create_rollout(self.name, {"selector": selector, "template": template, **spec})

    def request(self, action, *arguments):
        annotations = action(self.cluster.rollout(self.name), *arguments)["metadata"]["annotations"]
        self.cluster.change_rollout(self.name, {"metadata": {"annotations": annotations}})

    def wait(self, says="", **expected):
        def matches():
            status = self.cluster.rollout(self.name).status
            has_values = all(getattr(status, name) == value for name, value in expected.items())
            return has_values and says in (status.releases.next if status.releases else "")

        try:
            wait_until(matches, 60, f"the status {expected} {says}", pause=0.3)
        except Exception as error:
            raise AssertionError(f"{error}: {self.cluster.rollout(self.name).status}") from None


@pytest.fixture
def site(servers, tmp_path):
    with ExitStack() as stack:
        yield Site(servers, tmp_path, stack)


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
    site.wait(phase="Completed", done="2/2")
    assert content_on(canary) == content_on(other) == "corrected"
