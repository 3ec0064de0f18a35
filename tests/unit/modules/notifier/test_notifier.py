"""The notifier in virtual time, and its messages through the real Apprise."""

import asyncio
import logging
import math
from contextlib import asynccontextmanager

import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from beehive.api.noderollout import Failure, Revision, RolloutStatus, StageStatus
from beehive.errors import RejectedError
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import GetConfigMap, Jobs, LeadershipChanged, ListJobs, Patched, PatchObject
from beehive.messages.reboot_policies import ListRebootPolicies, RebootPolicies
from beehive.messages.rollouts import ListRollouts, Rollouts
from beehive_cli.notify import notify
from modules.notifier.config import Config
from modules.notifier.module import Notifier
from modules.notifier.notices import about_rollout, as_text
from tests.support.fakes.peers import alone
from tests.support.fakes.virtual_time import VirtualLoop, virtual_environment
from tests.support.fakes.webhook import webhook
from tests.support.noderollouts import decoded, manifest

MINUTE = 60


class Cluster:
    """What outlives a leader: one rollout, the ConfigMap and the receivers."""

    def __init__(self, directory, urls=("chat",)):
        self.file = directory / "urls"
        self.file.write_text("\n".join(("# Ours", *urls)))
        self.config_map, self.titles, self.attempts = {}, [], 0
        self.is_loading = False
        self.set_status(revision=1, stage="")

    def list_rollouts(self, _request):
        return Rollouts(() if self.is_loading else (self.rollout,), is_loading=self.is_loading)

    def set_status(self, revision, stage="all", **fields):
        stages = (StageStatus(name="all"),)
        status = RolloutStatus(revision=revision, version=f"v{revision}", stage=stage, stages=stages, **fields)
        rollout = decoded(manifest())
        self.rollout = replace(rollout, metadata=replace(rollout.metadata, uid="uid"), status=status)

    def send(self, url, title, _body):
        self.attempts += url == "dead"
        if url != "dead":
            self.titles.append(title.removeprefix("Rollout north to "))
        return url != "dead"

    def patch(self, request):
        self.config_map |= request.patch["data"]
        return Patched()

    @asynccontextmanager
    async def leader(self, until=math.inf):
        self.notifier = Notifier(Config(urls_file=str(self.file)), virtual_environment(), send=self.send)
        async with alone(self.notifier) as peers:
            peers.answer(ListRollouts, self.list_rollouts)
            peers.answer(ListRebootPolicies, lambda _: RebootPolicies(()))
            peers.answer(ListJobs, lambda _: Jobs(()))
            peers.answer(GetConfigMap, lambda _: dict(self.config_map))
            peers.answer(PatchObject, self.patch)
            peers.publish(LeadershipChanged(until=until))
            await asyncio.sleep(MINUTE)
            yield peers


def in_virtual_time(scenario):
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(scenario())


def test_new_leader_sends_what_is_due_and_nothing_old(tmp_path):
    cluster = Cluster(tmp_path)

    async def scenario():
        async with cluster.leader():
            assert cluster.titles == [], "the first revision completed before there was a notifier"
            cluster.set_status(2)
            await asyncio.sleep(2 * MINUTE)
        cluster.set_status(2, failure=Failure(stage="all", reason="TooManyFailures", message="a failed"))
        async with cluster.leader(until=0.0):
            assert cluster.titles == ["v2 has begun"], "a standby sends nothing"
        for _ in range(2):
            async with cluster.leader():
                assert cluster.titles == ["v2 has begun", "v2 has failed"]

    in_virtual_time(scenario)


@pytest.mark.parametrize("has_record", [False, True])
def test_slow_first_list_repeats_no_old_message(tmp_path, has_record):
    cluster = Cluster(tmp_path)

    async def scenario():
        if has_record:
            async with cluster.leader():
                assert cluster.config_map
        cluster.is_loading = True
        async with cluster.leader():
            await asyncio.sleep(5 * MINUTE)
            cluster.is_loading = False
            await asyncio.sleep(2 * MINUTE)
            assert cluster.titles == []
            cluster.set_status(2)
            await asyncio.sleep(2 * MINUTE)
            assert cluster.titles == ["v2 has begun"]

    in_virtual_time(scenario)


def test_only_lasting_trouble_is_announced(tmp_path):
    cluster = Cluster(tmp_path)

    async def scenario():
        async with cluster.leader() as peers:
            peers.publish(QuorumEvaluated(critical_nodes=(), voters=3))
            for minutes in (3, 30):
                await asyncio.sleep(2 * MINUTE)
                assert cluster.titles == []
                cluster.set_status(1, reason="HealthUnknown")
                peers.publish(QuorumEvaluated(critical_nodes=("a", "b"), voters=3))
                await asyncio.sleep(minutes * MINUTE)
                cluster.set_status(1)
                peers.publish(QuorumEvaluated(critical_nodes=(), voters=3))
            await asyncio.sleep(2 * MINUTE)

    in_virtual_time(scenario)
    assert set(cluster.titles[:2]) == {"etcd has lost its spare member", "v1 is held up"}
    assert cluster.titles[2:] == ["etcd has regained its spare member"]


def test_dead_receiver_holds_up_nothing_and_is_given_up(tmp_path, caplog):
    cluster = Cluster(tmp_path, urls=("dead", "chat"))

    async def scenario():
        async with cluster.leader():
            for revision in (2, 3):
                cluster.set_status(revision)
                await asyncio.sleep(2 * MINUTE)
            assert cluster.titles == ["v2 has begun", "v3 has begun"]
            await asyncio.sleep(120 * MINUTE)

    in_virtual_time(scenario)
    assert (cluster.attempts, len(cluster.titles)) == (10, 2)
    assert caplog.text.count("a receiver did not get") == 2


@pytest.mark.parametrize(("number", "completed", "is_named"), [(2, False, True), (2, True, False), (1, False, False)])
def test_new_revision_names_the_unfinished_one_that_it_replaces(tmp_path, number, completed, is_named):
    """A waiting release replaces a failed one at once, so the failure itself may never be seen."""
    cluster = Cluster(tmp_path)
    cluster.set_status(3, abandoned=(Revision(revision=number, release="", version="v2", completed=completed),))
    (notice,) = about_rollout(cluster.rollout)
    assert ("It replaces v2, which did not complete." in notice.body()) == is_named


def test_hosts_text_mentions_nobody_and_formats_nothing():
    text = as_text("@everyone <!channel> <@&123> *a* _b_ `c` [d](e) ~f~\n# g")
    assert not set(text) & set("@<>&*_`[]~#\n")
    assert "everyone" in text


@pytest.mark.filterwarnings("ignore:'imghdr' is deprecated")  # Apprise does without it on Python 3.13.
def test_command_sends_through_apprise_and_prints_no_url(tmp_path, caplog):
    caplog.set_level(logging.DEBUG)
    with webhook() as (url, messages):
        (tmp_path / "urls").write_text(f"\ufeff{url}s3cret\r\nnonsense://s3cret\r\njson://127.0.0.1:1/s3cret")
        result = CliRunner().invoke(notify, ["test", "--urls-file", str(tmp_path / "urls")])
    assert [message["title"] for message in messages] == ["Beehive's test message"], result
    assert result.output.splitlines() == [
        "URL 1 took the message.",
        "URL 2 is not a URL that Apprise knows.",
        "URL 3 did not take the message; check its address and its token.",
    ]
    assert isinstance(result.exception, RejectedError)
    assert "s3cret" not in f"{result.exception}{caplog.text}"
