"""The index that follows the Nodes' events agrees with a scan of all Nodes."""

from hypothesis import given
from hypothesis import strategies as st

from beehive.api.nodes.inventory import INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.nodes.node import CONTROL_PLANE_LABEL, is_ready
from modules.taskmanager.cloud.rules.node_index import NodeIndex
from tests.support.fakes.jobs import a_node

KUBEADM = {INVENTORY: encoded(Inventory(targets=(TargetInfo(name="kubernetes", control_plane=True),)))}
NAMES, SITES = st.sampled_from("abc"), ("oslo", "rome")
NODES = st.builds(
    a_node,
    NAMES,
    ready=st.booleans(),
    cordoned=st.booleans(),
    labels=st.fixed_dictionaries({}, optional={"site": st.sampled_from(SITES), CONTROL_PLANE_LABEL: st.just("")}),
    annotations=st.sampled_from(({}, KUBEADM)),
)


@given(st.lists(NODES | NAMES, max_size=12))
def test_index_agrees_with_a_scan_after_each_change_and_deletion(events):
    index, nodes = NodeIndex(), {}
    for event in events:
        if isinstance(event, str):
            index.remove(event)
            nodes.pop(event, None)
        else:
            index.put(event)
            nodes[event.metadata.name] = event
        down = [one.metadata for one in nodes.values() if one.spec.unschedulable or not is_ready(one)]
        for site in (*SITES, None):
            assert set(index.unavailable_in(("site",), (site,))) == {
                one.name for one in down if one.labels.get("site") == site
            }
        assert index.servers == {
            name: one
            for name, one in nodes.items()
            if one.metadata.annotations or CONTROL_PLANE_LABEL in one.metadata.labels
        }
