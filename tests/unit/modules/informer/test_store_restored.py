"""An etcd restore that leaves the watches open but silent, so that a list or a write must detect it."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from beehive.environment import Environment
from beehive.messages.kubernetes import JobChanged, ListJobs, ListNodes, NodeChanged, StoreRestored
from modules.clients.kube.client import MERGE_PATCH
from modules.informer.module import Informer
from tests.support.contracts.api_fixture import JOBS, NODES
from tests.support.fakes.killable_cloud import CloudHarness, EffectLog
from tests.support.fakes.peers import alone
from tests.support.informer.helpers import cordon

pytestmark = pytest.mark.virtual_time


async def with_backup(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> tuple[CloudHarness, CloudHarness, Callable[[], None]]:
    """Return a cluster, its backup, and a function that routes the informer's new calls to the backup."""
    harness, backup = CloudHarness(environment, ("a",)), CloudHarness(environment, ("a",))
    for one in (harness, backup):
        await one.furnish()
    serving = [harness.application]

    async def either(*call: Any) -> None:
        await serving[-1](*call)

    monkeypatch.setattr(harness, "application", either)
    return harness, backup, lambda: serving.append(backup.application)


@pytest.mark.parametrize("found_by", ["a fresh list", "a write"])
async def test_restore_restarts_all_watches(
    environment: Environment, monkeypatch: pytest.MonkeyPatch, found_by: str
) -> None:
    harness, backup, restore = await with_backup(environment, monkeypatch)
    for number in range(20):
        await harness.admin.patch(f"{NODES}/a", b'{"metadata":{"labels":{"lost":"%d"}}}' % number, MERGE_PATCH)
    node = await harness.get(f"{NODES}/a")
    async with alone(Informer(harness.reach, environment, harness.client_of(EffectLog(0, False)))) as peers:
        await asyncio.sleep(1)
        restore()
        await (peers.ask(cordon(node)) if found_by == "a write" else peers.ask(ListJobs(fresh=True)))
        await asyncio.sleep(2)
        assert "lost" not in ((await peers.ask(ListNodes())).items[0].metadata.labels or {})
        await backup.admin.patch(f"{JOBS}/north", b'{"spec":{"abort":true}}', MERGE_PATCH)
        await backup.admin.patch(f"{NODES}/a", b'{"spec":{"unschedulable":true}}', MERGE_PATCH)
        await asyncio.sleep(0.1)
        assert peers.all_of(JobChanged)[-1].job.spec.abort
        assert peers.all_of(NodeChanged)[-1].node.spec.unschedulable
        await asyncio.sleep(60)
        assert len(peers.all_of(StoreRestored)) == 2, "once for jobs, once for Nodes"


async def test_fresh_list_detects_restore_after_only_bookmarks(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No job has changed since the backup, which is normal between upgrades."""
    harness, backup, restore = await with_backup(environment, monkeypatch)
    async with alone(Informer(harness.reach, environment, harness.client_of(EffectLog(0, False)))) as peers:
        await asyncio.sleep(600)  # only Lease renewals raise the revision
        restore()
        await peers.ask(ListJobs(fresh=True))  # as a new leader does
        await asyncio.sleep(2)
        assert peers.all_of(StoreRestored)
        await backup.admin.patch(f"{JOBS}/north", b'{"spec":{"abort":true}}', MERGE_PATCH)
        await asyncio.sleep(0.1)
        assert peers.all_of(JobChanged)[-1].job.spec.abort
