"""Helpers for the informer's tests."""

import json
from pathlib import Path
from typing import Any

import msgspec

from beehive.messages.kubernetes import (
    PatchNode,
    RecordEvent,
)
from modules.clients.kube.client import MERGE_PATCH, Client
from modules.informer import Config
from tests.support.contracts.api_fixture import Object
from tests.support.contracts.informer import guards, op


def numbered_event(number: int) -> RecordEvent:
    return RecordEvent(kind="Node", name=f"n{number}", uid=f"u{number}", warning=False, reason="Started", note="x")


PODS = "/api/v1/namespaces/kubeedge/pods"


class Pods:
    """Creates replica Pods and reads or sets their leader label."""

    def __init__(self, client: Client) -> None:
        self.client = client

    async def made(self, name: str, role: str = "") -> None:
        labels = {"app.kubernetes.io/name": "beehive", **({"beehive/role": role} if role else {})}
        body = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": labels},
                "spec": {"containers": [{"name": "beehive", "image": "beehive"}]}}  # fmt: skip
        reply = await self.client.create(PODS, msgspec.json.encode(body))
        assert reply.status == 201, reply.body

    async def leaders(self) -> list[str]:
        found: Any = msgspec.json.decode((await self.client.list(PODS, selector="beehive/role=leader")).body)
        return [pod["metadata"]["name"] for pod in found["items"]]

    async def others_lead(self, name: str) -> None:
        body = msgspec.json.encode({"metadata": {"labels": {"beehive/role": "leader"}}})
        assert (await self.client.patch(f"{PODS}/{name}", body, MERGE_PATCH)).status == 200


def kubeconfig(directory: Path, cluster: object, user: object) -> Config:
    """Write a kubeconfig with this cluster and user, and return settings that use it."""
    whole = {
        "current-context": "one",
        "contexts": [{"name": "one", "context": {"cluster": "one", "user": "one"}}],
        "clusters": [{"name": "one", "cluster": cluster}],
        "users": [{"name": "one", "user": user}],
    }
    (directory / "config").write_text(json.dumps(whole))
    return Config(kubeconfig=str(directory / "config"))


CORDON = (op("add", "/spec/unschedulable", True),)


def cordon(node: Object) -> PatchNode:
    return PatchNode(**guards(node), operations=CORDON)
