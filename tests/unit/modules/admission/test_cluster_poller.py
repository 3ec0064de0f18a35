"""The cache of the Nodes and jobs that admission warnings are based on."""

import sys
from types import SimpleNamespace

import anyio
import pytest

from beehive.api.nodes.node import Node
from beehive.api.objects.meta import ObjectMeta
from beehive.messages.kubernetes import ListNodes
from modules.admission.cluster_poller import ClusterPoller


@pytest.mark.virtual_time
async def test_expired_view_does_not_keep_old_nodes_in_memory():
    node = Node(metadata=ObjectMeta(name="edge-1"))

    async def ask(request, _timeout):
        return SimpleNamespace(items=(node,) if isinstance(request, ListNodes) else ())

    poller, unused = ClusterPoller(ask), sys.getrefcount(node)
    await poller.view()
    assert sys.getrefcount(node) > unused
    await anyio.sleep(5)
    assert sys.getrefcount(node) == unused
    assert (await poller.view()).nodes == {"edge-1": node}
