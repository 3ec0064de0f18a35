"""Admission warnings for new jobs. Each points out one likely mistake, and a correct job gets none."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from beehive.api.nodes.node import EDGE_LABEL, Node, NodeCondition, NodeInfo, NodeStatus
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import (
    JobStatus,
    LabelSelector,
    NodeEntry,
    NodeUpgradeJob,
    NodeUpgradeJobSpec,
    Rollback,
)
from modules.admission.cluster_view import EMPTY_VIEW, ClusterView, build_view
from modules.admission.warnings import MAX_WARNING_LENGTH, warnings_for
from tests.support.samples.job_specs import spec


def node(name: str, version: str = "v1.22.0", ready: bool = True, **labels: str) -> Node:
    return Node(
        metadata=ObjectMeta(name=name, labels={EDGE_LABEL: "", **labels}),
        status=NodeStatus(
            conditions=(NodeCondition(type="Ready", status=str(ready)),),
            node_info=NodeInfo(kubelet_version=f"v1.30.7-kubeedge-{version}"),
        ),
    )


def open_job(name: str, wanted: NodeUpgradeJobSpec, **status: Any) -> NodeUpgradeJob:
    return NodeUpgradeJob(metadata=ObjectMeta(name=name), spec=wanted, status=JobStatus(phase="", **status))


NODES = (node("edge-a", region="north"), node("edge-b", "v1.23.1"), node("edge-c", "v1.24.0"))
CLUSTER = build_view(NODES, ())

SAID: list[tuple[dict[str, Any], list[str]]] = [
    ({}, []),
    ({"version": "1.23.1"}, ["spec.version: 1.23.1 is read as v1.23.1; use that form"]),
    *(
        ({"image": image},
         ["spec.image: its tag or digest is ignored, because the tag comes from the version; omit it"])
        for image in ("a/b:v1", "r.io:5000/a/b:v1", "a/b@sha256:" + "a" * 64)
    ),
    ({"image": "r.io:5000/a/b"}, []),
    ({"imageDigestGatter": {"registryAPI": {"host": "r.io", "token": ""}}}, []),
    ({"imageDigestGatter": {"registryAPI": {"host": "r.io", "token": "t"}}},
     [("spec.imageDigestGatter.registryAPI.token: everyone with the role view can read it; "
       'write "" and have an administrator put the login in a Secret (digests.authFile)')]),
    ({"timeoutSeconds": 0}, ["spec.timeoutSeconds: 0 is read as 300; omit it"]),
    ({"nodeNames": ["edge-a"] * 3}, ["spec.nodeNames: edge-a listed more than once; duplicates are ignored"]),
    ({"nodeNames": ["edge-a", "ghost"]},
     ["spec.nodeNames: there is no Node ghost; the job will count them as failed"]),
    ({"nodeNames": [f"ghost-{i}" for i in range(9)]},
     ["spec.nodeNames: there is no Node ghost-0, ghost-1, ghost-2 and 6 more; the job will count them as failed"]),
    ({"nodeNames": None, "labelSelector": {"matchLabels": {"region": "south"}}},
     ["spec.labelSelector: no edge node has these labels now, and nodes that get them later are not added"]),
    ({"nodeNames": None, "labelSelector": {"matchLabels": {"region": "north"}}}, []),
    ({"nodeNames": ["edge-b"]}, ["spec.version: edge-b already at v1.23.1; will be skipped"]),
    ({"nodeNames": ["edge-c"]},
     ["spec.version: edge-c newer than v1.23.1; will be skipped unless spec.allowDowngrade is true"]),
    ({"nodeNames": ["edge-c"], "allowDowngrade": True},
     ["spec.allowDowngrade: edge-c newer than v1.23.1; will be downgraded"]),
]  # fmt: skip


@pytest.mark.parametrize(("fields", "expected"), SAID, ids=str)
def test_warnings_for_each_spec(fields: dict[str, Any], expected: list[str]) -> None:
    assert list(warnings_for(spec(**fields), CLUSTER)) == expected


def test_only_spec_warnings_without_cluster_data() -> None:
    assert warnings_for(spec(nodeNames=["ghost"], timeoutSeconds=0), EMPTY_VIEW) == (
        "spec.timeoutSeconds: 0 is read as 300; omit it",
    )


def test_v1alpha1_gets_a_warning() -> None:
    (warning,) = warnings_for(spec(), EMPTY_VIEW, "v1alpha1")
    assert warning == (
        "operations.kubeedge.io/v1alpha1 is for older clients and has fewer fields; use operations.kubeedge.io/v1alpha2"
    )


# ---- other jobs ------------------------------------------------------------------------------------------------------

NORTH = LabelSelector(match_labels={"region": "north"})
_SHARED = "unfinished job north also selects edge-a; this job will wait for it"


@pytest.mark.parametrize(
    "other",
    [
        open_job("north", spec()),
        open_job("north", NodeUpgradeJobSpec(version="v1.0.0", label_selector=NORTH)),
        open_job("north", spec(), node_status=(NodeEntry(node_name="edge-a", phase="InProgress"),)),
    ],
    ids=["by name", "by label", "by status"],
)  # fmt: skip
def test_node_of_another_open_job_gets_a_warning(other: NodeUpgradeJob) -> None:
    assert warnings_for(spec(), build_view(NODES, (other,))) == (_SHARED,)


@pytest.mark.parametrize(
    "other",
    [
        NodeUpgradeJob(metadata=ObjectMeta(name="n"), spec=spec(), status=JobStatus(phase="Completed")),
        NodeUpgradeJob(metadata=ObjectMeta(name="n"), spec=spec(), status=JobStatus(phase="Failure")),
        NodeUpgradeJob(metadata=ObjectMeta(name="n", deletion_timestamp="T"), spec=spec()),
        open_job("n", spec(), node_status=(NodeEntry(node_name="edge-a", phase="Successful"),)),
        open_job("n", spec(nodeNames=["edge-z"])),
    ],
    ids=["completed", "failed", "deleted", "done with it", "another node"],
)
def test_node_of_no_open_job_gets_no_warning(other: NodeUpgradeJob) -> None:
    assert warnings_for(spec(), build_view(NODES, (other,))) == ()


@settings(max_examples=30)
@given(
    st.lists(st.text(max_size=260), max_size=5).map(tuple), st.text(max_size=70), st.text(max_size=300), st.booleans()
)
def test_warnings_are_bounded_for_any_input(names: tuple[str, ...], version: str, image: str, down: bool) -> None:
    wanted = NodeUpgradeJobSpec(version=version, node_names=names, image=image, allow_downgrade=down)
    known = ClusterView({name: node(name, version) for name in names[1:]}, dict.fromkeys(names[2:], "x" * 250))
    assert all(len(one) <= MAX_WARNING_LENGTH for one in warnings_for(wanted, known, "v1alpha1"))


def test_no_version_warning_where_only_the_host_knows() -> None:
    wanted = NodeUpgradeJobSpec(version="v1.23.1", node_names=("edge-c",))
    assert len(warnings_for(wanted, CLUSTER, "v1alpha2")) == 1
    assert warnings_for(wanted, build_view((node("edge-c", "v1.24.0", ready=False),), ()), "v1alpha2") == ()
    rollback = NodeUpgradeJobSpec(version="v1.23.1", node_names=("edge-c",), rollback=Rollback())
    assert warnings_for(rollback, CLUSTER, "v1alpha2") == ()
