"""A rollout keeps to one revision. apt's answers are given here, and tests/e2e has the real one."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from beehive.api.nodes.installed_release import Installation
from beehive.api.objects.nodeupgradejob import DEFAULT_IMAGE
from beehive.errors import UnavailableError
from beehive.messages.tasks import TaskSpec
from modules.taskmanager.cloud.rules import builds
from modules.upgrader.kinds.packages import revisions, target
from modules.upgrader.kinds.packages.kind import KIND
from modules.upgrader.kinds.packages.store import Store
from tests.support.decisions.packages import APT, PLAN, answered
from tests.support.fakes.memory_host import FILE, NEW, OLD, MemoryHost


async def test_later_hosts_of_a_distribution_get_the_first_ones_revision(tmp_path, monkeypatch):
    app = replace(
        FILE, name="app", service="app.service", executable="/usr/bin/app", install="package", packages=("app",)
    )
    host = MemoryHost(tmp_path, target=app)
    monkeypatch.setattr(host.layout, "is_simulated", False)
    monkeypatch.setattr("os.sync", lambda: None)
    for module in (target, revisions):
        monkeypatch.setattr(module, "owner_of", lambda _: "app")

    async def check(offered, *bound):
        spec = TaskSpec(version=NEW, image=DEFAULT_IMAGE, origin=Installation(rollout="north"), builds=bound)
        step = SimpleNamespace(host=host, task=SimpleNamespace(spec=spec), report=lambda _: None)
        policy = "".join(APT[" policy "].replace("1.23.0", f"1.23.0-{revision}") for revision in offered)
        with answered(APT | {" policy ": policy, PLAN: ""}):
            await KIND.installer.fetch(step, OLD)
        (transaction,) = Store(host.files, host.layout.package_store).transactions()
        return transaction.install[0].package.version, KIND.installer.fetched_build(step, OLD)

    _, first = await check([1])
    assert builds._ARCHITECTURE.fullmatch(first.architecture), "the cloud records it"
    assert await check([2, 1], first) == ("1.23.0-1", first)
    with pytest.raises(UnavailableError, match="not the revision that the rollout's stages have tried"):
        await check([2], first)
    monkeypatch.setattr("platform.freedesktop_os_release", lambda: {"ID": "another"})
    assert (await check([2, 1], first))[0] == "1.23.0-2"
