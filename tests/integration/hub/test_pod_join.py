"""Joining with a Pod's ServiceAccount token, against real API servers and with only the chart's permissions."""

import asyncio
import contextlib
import shutil

import pytest
from websockets.exceptions import InvalidStatus

from beehive.api.nodes.identities import IDENTITY, PREVIOUS_IDENTITY
from beehive.errors import RejectedError
from beehive_cli.root import run
from modules.edgehub import identity
from modules.edgehub.join import join
from tests.support.fleets.installed_chart import OWN, add_pod, cloud_with_the_charts_permissions, helm_install
from tests.support.hub.loopback import raw
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import KUBE_APISERVER, OLD_KUBE_APISERVER
from tests.support.tools.waiting import wait_until


class HubWithPodTokens:
    """A hub, and the means to get tokens as a kubelet does."""

    def __init__(self, server, cloud, directory):
        self.server, self.cloud, self._directory = server, cloud, directory

    def ca(self):
        return self.server.kubectl("get", "configmap", "beehive-agent", *OWN, "-o", "jsonpath={.data.ca}")

    def token(self, pod, account="beehive-agent", audience="beehive-hub"):
        bound = ("--bound-object-kind=Pod", f"--bound-object-name={pod}") if pod else ()
        wanted = (f"--audience={audience}",) if audience else ()
        return self.server.kubectl("create", "token", account, *OWN, *wanted, *bound).strip()

    def join(self, token, node):
        """Return the node's new key, or raise RejectedError."""
        url, directory = f"https://127.0.0.1:{self.cloud.https_port}", self._directory / node
        asyncio.run(join(url, f"{self.ca()}.{token}", node, directory))
        assert identity.read(directory).node == node
        return (directory / identity.PAIR).read_text()

    def refusal(self, token, node):
        with pytest.raises(RejectedError) as caught:
            self.join(token, node)
        assert token not in caught.value.reason + self.cloud.log.read_text()
        return caught.value.reason

    def is_refused(self, token, node):
        with contextlib.suppress(RejectedError):
            return not self.join(token, node)
        return True


@pytest.fixture(
    scope="module",
    params=[KUBE_APISERVER, pytest.param(OLD_KUBE_APISERVER, marks=pytest.mark.exhaustive)],
    ids=["newest", "oldest"],
)
def site(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("pod-join")
    with contextlib.ExitStack() as cleanup:
        server = ApiServer.started(directory, request.param)
        cleanup.callback(server.remove)
        helm_install(server, directory, "agent.enabled=true", "hub.advertise={127.0.0.1}", "webhook.enabled=false")
        made = HubWithPodTokens(server, cloud_with_the_charts_permissions(server, directory), directory)
        cleanup.callback(made.cloud.end)
        made.cloud.start()
        wait_until(made.ca, "the hub publishes its CA's digest", 120, pause=0.5)
        yield made


def test_pod_gets_only_the_identity_of_its_node(site):
    add_pod(site.server, "on-a", "edge-a")
    token = site.token("on-a")
    assert "Pod on-a is not bound to the Node edge-b" in site.refusal(token, "edge-b")
    assert site.join(token, "edge-a") != site.join(token, "edge-a"), "a reinstalled host joins again, with a new key"
    assert site.join(site.cloud.join_token().partition(".")[2], "edge-b"), "join tokens still work"


def test_pod_keeps_a_hosts_identity_and_is_refused_on_a_replaced_box(site, tmp_path):
    def rejoin(box):
        url = f"https://127.0.0.1:{site.cloud.https_port}"
        asyncio.run(join(url, f"{site.ca()}.{site.token('on-g')}", "edge-g", tmp_path / box))

    async def visit(box):
        async with await raw(f"127.0.0.1:{site.cloud.websocket_port}", tmp_path / box) as session:
            await (await session.ping())

    add_pod(site.server, "on-g", "edge-g")
    rejoin("old")
    rejoin("spare")
    shutil.copytree(tmp_path / "spare", tmp_path / "image")
    rejoin("spare")
    asyncio.run(visit("spare"))
    asyncio.run(visit("image"))
    with pytest.raises(RejectedError, match="another box has joined under this name and replaced this one"):
        rejoin("old")


def test_other_tokens_are_refused(site):
    site.server.kubectl("create", "serviceaccount", "other", *OWN)
    add_pod(site.server, "other", "edge-c", "other")
    add_pod(site.server, "on-c", "edge-c")
    other, own = site.token("other", "other"), site.token("on-c")
    assert "not of the ServiceAccount kubeedge/beehive-agent" in site.refusal(other, "edge-c")
    for audience in ("", "vault"):
        assert "audiences" in site.refusal(site.token("on-c", audience=audience), "edge-c")
    assert "not bound to a Pod" in site.refusal(site.token(""), "edge-c")
    wrongly_signed = f"{own.rpartition('.')[0]}.{other.rpartition('.')[2]}"
    assert "does not accept the token" in site.refusal(wrongly_signed, "edge-c")
    assert site.join(own, "edge-c")


def test_token_of_a_deleted_pod_is_refused(site):
    add_pod(site.server, "on-d", "edge-d")
    token = site.token("on-d")
    assert site.join(token, "edge-d")
    site.server.kubectl("delete", "pod", "on-d", *OWN, "--wait=false")
    assert "Pod on-d was deleted" in site.refusal(token, "edge-d"), "the API server still accepts it"
    site.server.kubectl("delete", "pod", "on-d", *OWN, "--force")
    assert site.is_refused(token, "edge-d")
    add_pod(site.server, "on-d", "edge-e")
    assert site.is_refused(token, "edge-e"), "a new Pod of the same name"


def test_revoked_node_stays_out_until_it_is_readmitted(site):
    def edge(command, node="edge-f"):
        return run(["edge", command, node, "--kubeconfig", str(site.server.kubeconfig)])

    add_pod(site.server, "on-f", "edge-f")
    assert edge("readmit") == 1, "it is not revoked"
    for _ in range(2):
        assert edge("revoke") == 0
        wait_until(lambda: site.is_refused(site.token("on-f"), "edge-f"), "the hub knows of it", 60, pause=0.5)
        assert "beehive edge readmit edge-f" in site.refusal(site.token("on-f"), "edge-f")
        assert edge("readmit") == 0
        wait_until(lambda: not site.is_refused(site.token("on-f"), "edge-f"), "it may join", 60, pause=0.5)


def test_readmit_gives_a_replaced_box_its_name_back(site, tmp_path):
    def joined(box, token):
        asyncio.run(join(f"https://127.0.0.1:{site.cloud.https_port}", token, "van-7", tmp_path / box))

    def connects(box):
        async def visit():
            await (await raw(f"127.0.0.1:{site.cloud.websocket_port}", tmp_path / box)).close()

        with contextlib.suppress(InvalidStatus):
            return not asyncio.run(visit())
        return False

    def annotations():
        return site.server.get("/api/v1/nodes/van-7")["metadata"].get("annotations", {})

    site.server.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "van-7"}})
    add_pod(site.server, "on-van", "van-7")
    joined("van", site.cloud.join_token())
    wait_until(lambda: connects("van") and IDENTITY in annotations(), "the van is the node", 60, pause=1)
    with pytest.raises(RejectedError, match="another box has the name van-7"):
        joined("depot", site.cloud.join_token())
    joined("depot", f"{site.ca()}.{site.token('on-van')}")
    wait_until(lambda: connects("depot") and PREVIOUS_IDENTITY in annotations(), "the van is replaced", 60, pause=1)
    assert not connects("van")

    assert run(["edge", "readmit", "van-7", "--kubeconfig", str(site.server.kubeconfig)]) == 0

    wait_until(lambda: connects("van"), "the van has its name back", 60, pause=1)
    assert not connects("depot")


@pytest.mark.exhaustive
def test_digest_is_restored_after_an_edit(site):
    before = site.ca()
    site.server.kubectl("patch", "configmap", "beehive-agent", *OWN, "-p", '{"data":null}')
    wait_until(lambda: site.ca() == before, "the hub writes it again", 120, pause=1)
