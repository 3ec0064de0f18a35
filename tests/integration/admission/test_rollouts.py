"""A real kube-apiserver refuses invalid NodeRollouts, by their schema and through the webhook."""

import json

import pytest

from beehive.api.noderollout import APPROVAL_PREFIX, APPROVER_PREFIX
from tests.support.admission.webhook import MERGE, call, installed, kubectl, webhook
from tests.support.noderollouts import CANARY, INVALID, REST, ROLLOUTS, manifest
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import OLD_KUBE_APISERVER
from tests.support.servers.rollout_crd import install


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
        ):
            applied = await kubectl(server, "apply", "-f", "-", stdin=json.dumps(item))
            assert expected in applied.stderr


@pytest.mark.exhaustive
def test_oldest_tested_api_server_accepts_the_rules(tmp_path):
    """Its cost limits for CEL are estimated differently."""
    server = ApiServer.started(tmp_path, OLD_KUBE_APISERVER)
    try:
        install(server)
        assert server.request("POST", ROLLOUTS, manifest(stages=[{"name": "a", "size": "5%"}, REST])).status == 201
        assert server.request("POST", ROLLOUTS, INVALID["size zero"][0]).status == 422
    finally:
        server.remove()


async def test_webhook_records_who_approves_and_refuses_a_drain_that_is_not_allowed(own_apiserver):
    server = own_apiserver
    token = installed(server)
    install(server)
    approval, approver = f"{APPROVAL_PREFIX}canary", f"{APPROVER_PREFIX}canary"

    async def annotated(annotations):
        patch = {"metadata": {"annotations": annotations}}
        answer = await call(server, "PATCH", f"{ROLLOUTS}/north", patch, kind=MERGE)
        return answer.json()["metadata"].get("annotations", {}).get(approver)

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
