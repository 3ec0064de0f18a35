"""A pull job's nodes start only with the logins that its Secrets have at that time."""

import pytest

from beehive.api.objects.kinds import PULLS, decode_spec, nest_spec
from beehive.messages.kubernetes import OtherJobChanged
from beehive.messages.logins import Logins, ReadLogins, RegistryLogin
from beehive.messages.tasks import StartTask
from beehive.runtime.tracing import format_body
from modules.taskmanager.cloud.features.images.logins import REFRESH_SECONDS
from tests.support.fakes.jobs import a_report
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
DOWN = Logins(problem="the API server does not answer", is_transient=True)


def logins(password):
    return Logins(items=(RegistryLogin(repository="r.example/app", username="u", password=password),))


def create(cluster, *nodes):
    cluster.connect(*nodes)
    fields = {"images": ["r.example/app"], "nodeNames": nodes, "imageSecrets": "a/b, c/d"}
    return OtherJobChanged(job=cluster.store.add_job("north", decode_spec(PULLS, nest_spec(PULLS, fields))))


def starts(cluster):
    cluster.collect_sent()
    return [body for _, body in cluster.sent_to_nodes if isinstance(body, StartTask)]


async def finish(cluster, node):
    await cluster.advance(REFRESH_SECONDS + 1)
    await cluster.deliver(node, a_report(3, uid="uid-of-north", final=True))


async def test_changed_secret_reaches_later_nodes_and_a_withdrawn_one_does_not(environment):
    cluster, answer = ControllerHarness(environment, "a", "b", "c"), DOWN
    async with cluster.run_controller():
        cluster.peers.answer(ReadLogins, lambda _: answer)
        cluster.peers.publish(create(cluster, "a", "b", "c"))
        await cluster.advance()
        assert (cluster.entry("a").phase, starts(cluster)) == ("Pending", [])
        assert cluster.peers.all_of(ReadLogins)[0].secrets == ("a/b", "c/d")
        answer = logins("first-word")
        await cluster.until(cluster.started, "a starts")
        answer = logins("second-word")
        await finish(cluster, "a")
        await cluster.until(lambda: len(cluster.started()) == 2, "b starts")
        answer = Logins(problem="the Secret a/b is missing or not labelled")
        await finish(cluster, "b")
        await cluster.until(lambda: cluster.status().phase == "Failure", "the end")
        assert (cluster.entry("c").reason_code, cluster.entry("c").reason) == ("PullSecretUnusable", answer.problem)
        await cluster.advance()
        reads = len(cluster.peers.all_of(ReadLogins))
        await cluster.advance(2 * REFRESH_SECONDS)
        assert len(cluster.peers.all_of(ReadLogins)) == reads
        assert not any("-word" in f"{message!r} {format_body(message)}" for message in cluster.peers.sent)
    assert [one.logins[0].password for one in starts(cluster)] == ["first-word", "second-word"]


async def test_new_leader_repeats_a_start_only_with_its_logins(environment):
    cluster, answer = ControllerHarness(environment, "a"), logins("first")
    async with cluster.run_controller():
        cluster.peers.answer(ReadLogins, lambda _: answer)
        cluster.peers.publish(create(cluster, "a"))
        await cluster.until(cluster.started, "the start")
    async with cluster.run_controller():
        answer = DOWN
        cluster.peers.answer(ReadLogins, lambda _: answer)
        await cluster.advance()
        assert len(starts(cluster)) == 1
        answer = logins("second")
        await cluster.until(lambda: len(starts(cluster)) == 2, "the repeated start")
    assert starts(cluster)[1].logins == answer.items
