"""A real kube-apiserver refuses invalid rollouts and reboot policies, by their schema and through the webhook."""

import json

import pytest

from beehive.api.crd.noderebootpolicy_crd import policy_crd
from beehive.api.crd.noderollout_crd import rollout_crd
from beehive.api.objects import noderebootpolicy
from beehive.api.objects.noderollout import APPROVAL_PREFIX, APPROVER_PREFIX, PROMOTE, PROMOTED_BY
from beehive.api.objects.rollout_stages import stages_of
from tests.support.admission.webhook import MERGE, call, installed, kubectl, webhook
from tests.support.samples.noderollouts import CANARY, INVALID, REST, ROLLOUTS, decoded, manifest, plain_manifest
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import OLD_KUBE_APISERVER
from tests.support.servers.rollout_crd import install
from tests.support.tools.waiting import wait_until

UNSET = {"name": "canary", "selector": {"matchLabels": {"canary": None}}}
EMPTY = {"name": "canary", "selector": {"matchLabels": {}}}
"""What `kubectl apply` makes of `UNSET`."""


async def test_invalid_rollouts_are_refused_with_field_and_example(own_apiserver):
    server = own_apiserver
    token = installed(server)
    install(server)

    async def refusal(item):
        answer = await call(server, "POST", f"{ROLLOUTS}?dryRun=All", item)
        return "" if answer.status == 201 else answer.json()["message"]

    for case, (item, field, advice, by_schema) in INVALID.items():
        message = await refusal(item)
        assert (field in message and advice in message) if by_schema else not message, (case, message)

    async with webhook(server, token):
        for case, (item, field, advice, _) in INVALID.items():
            message = await refusal(item)
            assert field in message, (case, message)
            assert advice in message, (case, message)

        valid = manifest(stages=[CANARY, {"name": "early", "size": "5%"}, {"name": "more", "size": 3}, REST])
        applied = await kubectl(server, "apply", "-f", "-", stdin=json.dumps(valid))
        assert applied.returncode == 0, applied.stderr
        assert "Warning: spec.selector: it is empty" in applied.stderr
        assert (await call(server, "GET", f"{ROLLOUTS}/north")).json()["status"]["observedGeneration"] == -1

        async def edited(template):
            return await call(server, "PATCH", f"{ROLLOUTS}/north", {"spec": {"template": template}}, kind=MERGE)

        assert (await edited({"version": "v1.24.0", "concurrency": 5})).status == 200
        assert (await edited(INVALID["zone"][0]["spec"]["template"])).status == 422

        for item, expected in (
            (manifest("b", template={"nodeNames": ["a"]}), 'unknown field "spec.template.nodeNames"'),
            (manifest("c", selector={"matchLabels": {"region": None}}), "region has no value"),
            (manifest("f", follow={"tags": ">=2.0.0 <1.0.0"}), "spec.follow.tags: no version meets all of its parts"),
            (manifest("d", stages=[UNSET, REST]), "an empty selector"),
            (manifest("e", stages=[UNSET | {"size": 1}, REST]), "stages[0].selector.matchLabels: canary has no value"),
        ):
            applied = await kubectl(server, "apply", "-f", "-", stdin=json.dumps(item))
            assert expected in applied.stderr


def store_without_rules(server):
    """Store a rollout with an empty selector, as release 0.4.0 did, and show that it can still be written."""
    former, item = rollout_crd(), manifest("old", stages=[EMPTY, REST])
    schema = former["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    del schema["x-kubernetes-validations"]
    server.apply(former)
    wait_until(lambda: server.request("POST", ROLLOUTS, item).status == 201, "the former schema", 60)
    server.apply(rollout_crd())
    wait_until(lambda: server.request("POST", ROLLOUTS, item).status == 422, "today's schema", 60)
    for path, patch in (("old/status", {"status": {"observedGeneration": 1}}), ("old", {"spec": {"suspend": True}})):
        assert server.request("PATCH", f"{ROLLOUTS}/{path}", patch, kind=MERGE).status == 200


@pytest.mark.exhaustive
async def test_stored_rollout_with_an_empty_selector_can_be_edited_but_none_can_gain_one(own_apiserver):
    server = own_apiserver
    token = installed(server)
    store_without_rules(server)

    async def edited(**spec):
        return (await call(server, "PATCH", f"{ROLLOUTS}/old", {"spec": spec}, kind=MERGE)).status

    async with webhook(server, token):
        assert await edited(template={"version": "v1.22.0"}) == 200
        assert await edited(stages=[EMPTY | {"name": "other"}, REST]) == 422
        assert await edited(stages=[CANARY, REST]) == 200
        assert await edited(stages=[EMPTY, REST]) == 422


@pytest.mark.exhaustive
def test_oldest_tested_api_server_accepts_the_rules(tmp_path):
    """Its cost limits for CEL are estimated differently."""
    server = ApiServer.started(tmp_path, OLD_KUBE_APISERVER)
    try:
        install(server)
        assert server.request("POST", ROLLOUTS, manifest(stages=[{"name": "a", "size": "5%"}, REST])).status == 201
        assert server.request("POST", ROLLOUTS, INVALID["size zero"][0]).status == 422
        store_without_rules(server)
    finally:
        server.remove()


async def test_webhook_records_who_approves_and_refuses_a_drain_that_is_not_allowed(own_apiserver):
    server = own_apiserver
    token = installed(server)
    install(server)
    approval, approver = f"{APPROVAL_PREFIX}canary", f"{APPROVER_PREFIX}canary"

    async def annotated(annotations, key=approver):
        patch = {"metadata": {"annotations": annotations}}
        answer = await call(server, "PATCH", f"{ROLLOUTS}/north", patch, kind=MERGE)
        return answer.json()["metadata"].get("annotations", {}).get(key)

    async with webhook(server, token):
        refused = await call(server, "POST", ROLLOUTS, manifest(template={"drain": {}}))
        assert "spec.template.drain: set the chart value allowDrain" in refused.json()["message"]
        assert (await call(server, "POST", ROLLOUTS, manifest())).status == 201
        patch = {"spec": {"template": {"drain": {}}}}
        assert (await call(server, "PATCH", f"{ROLLOUTS}/north", patch, kind=MERGE)).status == 422

        user = (await kubectl(server, "auth", "whoami", "-o", "jsonpath={.status.userInfo.username}")).stdout
        assert await annotated({approval: "abc", approver: "abc somebody-else"}) == f"abc {user}"
        assert await annotated({approver: "abc somebody-else"}) == f"abc {user}"
        assert await annotated({approval: None}) is None
        assert await annotated({PROMOTE: "abc/1/*", PROMOTED_BY: "abc/1/* other"}, PROMOTED_BY) == f"abc/1/* {user}"


async def test_webhook_refuses_an_invalid_reboot_policy_but_lets_a_stored_one_be_stopped(own_apiserver):
    server = own_apiserver
    token = installed(server)
    server.apply(policy_crd())
    policies = noderebootpolicy.PATH

    def policy(name, labels=None, **template):
        header = {"apiVersion": noderebootpolicy.API_VERSION, "kind": noderebootpolicy.KIND, "metadata": {"name": name}}
        return {**header, "spec": {"selector": {"matchLabels": labels or {}}, "template": template}}

    async def apply(item):
        return await kubectl(server, "apply", "-f", "-", stdin=json.dumps(item))

    on_mars = [{"start": "22:00", "end": "04:00", "timeZone": "Mars/Olympus"}]
    broken_gate = [{"name": "pods", "objects": {"apiVersion": "v1", "kind": "Pod"}, "expr": "object.status =="}]
    stored = policy("stored", windows=on_mars)
    wait_until(lambda: server.request("POST", policies, stored).status == 201, "the policy's CRD", 60)

    assert server.request("POST", policies, policy("gated", waitFor=broken_gate)).status == 201

    async with webhook(server, token):
        assert (await call(server, "PATCH", f"{policies}/gated", {"spec": {"suspend": True}}, kind=MERGE)).status == 200
        for item, expected in (
            (policy("new", windows=on_mars), "spec.template.windows[0].timeZone"),
            (policy("new", waitFor=broken_gate), "spec.template.waitFor[0].expr: not valid CEL"),
            (policy("new", drain={}), "spec.template.drain: set the chart value allowDrain"),
            (policy("new", {"region": None}), "region has no value"),
        ):
            refused = await apply(item)
            assert refused.returncode == 1
            assert expected in refused.stderr
        applied = await apply(policy("new", pauseSeconds=300))
        assert (applied.returncode, applied.stderr) == (0, "")
        assert "Warning: spec.template.failureTolerate" in (await apply(policy("new", failureTolerate="1"))).stderr

        for patch in ({"spec": {"suspend": True}}, {"metadata": {"annotations": {noderebootpolicy.RESUME: "1"}}}):
            assert (await call(server, "PATCH", f"{policies}/stored", patch, kind=MERGE)).status == 200


def test_soak_is_stored_exactly_as_it_was_written(own_apiserver):
    server = own_apiserver
    installed(server)
    install(server)
    stages = [{"name": "a", "size": 1, "soakSeconds": 0}, {"name": "b", "size": 1}, REST]
    for item, soaks in ((plain_manifest("with", stages=stages), [0, 3600, 0]), (plain_manifest("without"), [3600, 0])):
        server.apply(item)
        stored = decoded(server.get(f"{ROLLOUTS}/{item['metadata']['name']}"))
        assert stored.spec.stages == decoded(item).spec.stages
        assert [stage.soak for stage in stages_of(stored)] == soaks
