"""Building a job from options or a file, and the errors for invalid input and rejected requests."""

import re
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from beehive.api.values.limits import SUBDOMAIN
from beehive.errors import RejectedError, UnavailableError
from beehive_cli.job.build import from_text, job_of, manifest, selector, spec
from beehive_cli.job.client import Jobs
from beehive_cli.job.errors import error_for
from modules.clients.kube.responses import Reply

GOOD = """
apiVersion: operations.kubeedge.io/v1alpha2
kind: NodeUpgradeJob
metadata: {name: north}
spec: {version: v1.23.0, nodeNames: [a]}
"""


@pytest.mark.parametrize(
    ("text", "made"),
    [
        ("region=north", {"matchLabels": {"region": "north"}}),
        (" a = b , c==d ", {"matchLabels": {"a": "b", "c": "d"}}),
        ("a=", {"matchLabels": {"a": ""}}),
        ("gpu", {"matchExpressions": [{"key": "gpu", "operator": "Exists"}]}),
        ("!old", {"matchExpressions": [{"key": "old", "operator": "DoesNotExist"}]}),
        ("tier!=test", {"matchExpressions": [{"key": "tier", "operator": "NotIn", "values": ["test"]}]}),
        ("z in (a, b),x.io/y=1", {"matchLabels": {"x.io/y": "1"},
         "matchExpressions": [{"key": "z", "operator": "In", "values": ["a", "b"]}]}),
        ("z notin (a)", {"matchExpressions": [{"key": "z", "operator": "NotIn", "values": ["a"]}]}),
        ("a=b,a=c", {"matchLabels": {"a": "b"},
         "matchExpressions": [{"key": "a", "operator": "In", "values": ["c"]}]}),
    ],
)  # fmt: skip
def test_selector_syntax_matches_kubectl(text: str, made: dict[str, Any]) -> None:
    assert selector(text) == made


@pytest.mark.parametrize("text", [",", "a=b,", "a b", "!a=b", "a in b", "=b", "a in (b", "!a in (b)"])
def test_invalid_selector_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="write key=value"):
        selector(text)


@given(st.from_regex(r"[ -~]{1,63}", fullmatch=True))
@settings(max_examples=50)
def test_generated_name_is_valid(version: str) -> None:
    stem = manifest("", {"version": version})["metadata"]["generateName"]
    assert len(stem) <= 58
    if re.fullmatch(r"v?[0-9]+\.[0-9]+\.[0-9]+([-+][a-z0-9]+)?", version):
        assert re.fullmatch(SUBDOMAIN, f"{stem}x7k2p")


def test_options_map_to_spec_fields() -> None:
    words = {"nodes": "a, b,", "check": "cpu,disk", "tolerate": "10%", "timeout": 90.0, "confirm": True}
    assert spec("v1.23.0", words) == {
        "version": "v1.23.0", "nodeNames": ["a", "b"], "checkItems": ["cpu", "disk"], "failureTolerate": "10%",
        "timeoutSeconds": 90, "requireConfirmation": True,
    }  # fmt: skip
    assert manifest("", {"version": "v1.30.4+k3s1"})["metadata"] == {"generateName": "to-v1.30.4-k3s1-"}
    assert manifest("north", {"version": "x"})["metadata"] == {"name": "north"}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "it contains no job"),
        ("- a", "expected NodeUpgradeJob, ImagePrePullJob, "),
        ("a: [", "f.yaml is invalid:\n. line "),
        ("!!python/object:os.system {}", "expected NodeUpgradeJob, ImagePrePullJob, "),
        ("[" * 1000, "nested too deeply"),
        ("kind: Pod\napiVersion: v1", "it contains no job"),
        (GOOD.replace("spec:", "spce:"), "did you mean spec"),
        (GOOD.replace("[a]", "[a], concurrency: " + "9" * 5000), "is too large"),
        (GOOD.replace("[a]", '["\\ud800"]'), "invalid Unicode character"),
        ("a: &a [*a]", "an alias has no anchor"),
    ],
)
def test_invalid_file_is_rejected_with_reason(text: str, message: str) -> None:
    with pytest.raises(RejectedError, match=message.replace("[", r"\[")):
        from_text(text, "f.yaml")


def test_valid_file_is_parsed() -> None:
    older, namespace = GOOD.replace("v1alpha2", "v1alpha1"), "{apiVersion: v1, kind: Namespace}\n"
    jobs, notes = from_text("---\n".join((namespace, GOOD, older)), "f")
    assert [(job["apiVersion"][-8:], job_of(job).spec.node_names) for job in jobs] == [("v1alpha2", ("a",))] * 2
    assert notes == ["f: line 1: skipped a Namespace; apply it with kubectl"]


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        ({"version": "latest", "nodeNames": ["a"]}, "* invalid version latest"),
        ({"version": "v1.2.3"}, "give --nodes or --selector"),
        ({"version": "v1.2.3", "nodeNames": ["a"], "ttlSecondsAfterFinished": -1}, "ttlSecondsAfterFinished"),
        ({"version": 1.2, "nodeNames": ["a"]}, "* spec.version: Expected `str`, got `float`"),
        ({"version": "v1.2.3", "nodeNames": ["a"], "concurrency": 0}, "spec.concurrency: 0 is out of range"),
    ],
)
def test_invalid_spec_is_rejected_locally(wrong: dict[str, Any], message: str) -> None:
    with pytest.raises(RejectedError) as caught:
        job_of({"metadata": {"name": "north"}, "spec": wrong})
    assert caught.value.reason.startswith("Job north is invalid:\n")
    assert message in caught.value.reason


@pytest.mark.parametrize(
    ("reply", "verb", "message"),
    [
        (Reply(401), "list", "rejected these credentials"),
        (Reply(403, b'{"message":"jobs is forbidden: User \\"eve\\" cannot list"}'), "list",
         'Jobs is forbidden: User "eve" cannot list. Ask the cluster administrator for this permission'),
        (Reply(403, b'{"message":"denied by policy"}'), "create", "refused to create north: denied by policy"),
        (Reply(404, b"404 page not found"), "list", "Beehive is not installed there"),
        (Reply(404, b'{"reason":"NotFound"}'), "get", "There is no job north. To list the jobs, run: beehive job list"),
        (Reply(404, b'{"reason":"NotFound"}'), "create", "To install the CRD, run"),
        (Reply(409, b'{"reason":"AlreadyExists"}'), "create", "Job north already exists"),
        (Reply(422, b'{"details":{"causes":[{"field":"spec.version","message":"no"},{"message":"one-of"}]}}'), "create",
         "Job north is invalid:\n* spec.version: no\n* one-of"),
        (Reply(500, b'{"message":"webhook failed"}'), "patch", "refused to patch north: webhook failed"),
    ],
)  # fmt: skip
def test_api_error_messages(reply: Reply, verb: str, message: str) -> None:
    error = error_for(reply, verb, "north", "The API server at https://x")
    assert isinstance(error, RejectedError)
    assert message in str(error)


def test_429_is_transient() -> None:
    assert isinstance(error_for(Reply(429), "list", "x", "The API server"), UnavailableError)


async def test_change_gives_up_after_repeated_conflicts() -> None:
    class Client:
        """A fake client for which the job changes between every read and write."""

        where = "The API server at https://x"
        tried = 0

        async def get(self, _: str) -> Reply:
            (job,), _ = from_text(GOOD, "a file")
            job["metadata"] = {"name": "north", "uid": "u", "resourceVersion": str(self.tried)}
            return Reply(200, msgspec.json.encode(job))

        async def patch(self, _: str, body: bytes, __: str) -> Reply:
            guard = msgspec.json.decode(body)["metadata"]
            assert guard == {"resourceVersion": str(self.tried), "uid": "u"}, "only over what was read"
            self.tried += 1
            return Reply(409, b'{"reason":"Conflict"}')

    client = Client()
    with pytest.raises(
        UnavailableError,
        match=r"^Job north keeps being changed by other clients\. Try again",
    ):
        await Jobs(client).change("north", lambda _: {"suspend": True})  # type: ignore[arg-type] # as far as it is asked
    assert client.tried == 5
