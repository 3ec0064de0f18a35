"""The commands refuse a field that a replica of the cloud would ignore."""

import json
from types import SimpleNamespace

import pytest

from beehive.errors import RejectedError
from beehive_cli.cluster.older_cloud import refuse_for_older_cloud

ROLLOUT = {"spec": {"template": {"drain": {"skipWaitForDeleteSeconds": 60}}}}


def cluster_with(*versions, phase="Running"):
    pods = [
        {
            "metadata": {"name": "beehive-1", "labels": {"app.kubernetes.io/version": version}},
            "status": {"phase": phase},
        }
        for version in versions
    ]

    async def get(_path):
        return SimpleNamespace(status=200, body=json.dumps({"items": pods}).encode())

    return SimpleNamespace(get=get)


async def test_new_field_is_refused_while_one_replica_is_older():
    with pytest.raises(RejectedError, match=r"beehive-1 \(0.5.0\) would ignore skipWaitForDeleteSeconds"):
        await refuse_for_older_cloud(cluster_with("0.6.0", "0.5.0"), ROLLOUT)
    await refuse_for_older_cloud(cluster_with("0.6.0", "0.10.0"), ROLLOUT)
    await refuse_for_older_cloud(cluster_with("0.5.0", phase="Failed"), ROLLOUT)
    await refuse_for_older_cloud(cluster_with("0.5.0"), {"spec": {"template": {"drain": {}}}})
