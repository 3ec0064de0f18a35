"""Validation of a job's spec: the error messages, and the comparison with KubeEdge's results."""

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.validation.job_rules import problems
from beehive.api.values.version import numbers
from tests.support.samples.job_specs import spec
from tests.vectors import vector

A, B = "sha256:" + "a" * 64, "sha256:" + "b" * 64


GOOD: list[dict[str, Any]] = [
    {},
    {"version": "1.12.1"},
    {"version": "v1.30.4+k3s1"},
    {"version": "v1.23.1-acme.5"},
    {"nodeNames": None, "labelSelector": {}},
    {"nodeNames": [], "labelSelector": {"matchLabels": {"region": "north", "example.com/line": ""}}},
    {"nodeNames": None, "labelSelector": {"matchExpressions": [{"key": "a", "operator": "In", "values": ["b"]}]}},
    {"nodeNames": None, "labelSelector": {"matchExpressions": [{"key": "a/b", "operator": "Exists"}]}},
    {"nodeNames": ["a", "a", "a.b-c.d"]},
    {"image": ""},
    {"image": "localhost:5000/kubeedge/installation-package:v1"},
    {"imageDigestGatter": None},
    {"imageDigestGatter": {"amd64": A, "arm64": "", "digests": {"arm/v7": B, "riscv64": A}}},
    {"imageDigestGatter": {"registryAPI": {"host": "registry.example.org:5000", "token": "t"}}},
    {"upgradeTool": "image-keadm"},
    {"timeoutSeconds": 0},
    {"timeoutSeconds": 2**31 - 1, "concurrency": 2**31 - 1, "retry": 5},
    *(
        {"failureTolerate": text}
        for text in ("", "0", "1", "0.1", ".5", "1.000", "0%", "10%", "99.9%", "100%", "100.0%")
    ),
    {"checkItems": ["cpu", "mem", "disk", "cpu"], "requireConfirmation": True},
    {"onOffline": "Wait", "allowDowngrade": True, "suspend": True, "abort": True},
]


@pytest.mark.parametrize("fields", GOOD, ids=str)
def test_valid_spec_has_no_errors(fields: dict[str, Any]) -> None:
    assert problems(spec(**fields)) == []


BAD: list[tuple[dict[str, Any], str]] = [
    ({"version": "v1.2"}, "invalid version v1.2"),
    ({"version": ""}, "invalid version "),
    ({"version": "latest"}, "invalid version latest"),
    ({"version": "v1.2.3\n"}, r"invalid version v1.2.3\n"),
    ({"version": "v١.٢.٣"}, "invalid version v١.٢.٣"),
    ({"version": "v1.2." + "3" * 300}, "invalid version v1.2." + "3" * 75 + "…"),
    ({"image": "installation-package"}, "invalid image repo installation-package"),
    ({"image": "https://r.io/a/b"}, "invalid image repo https://r.io/a/b"),
    ({"image": "me:secret@r.io/a/b"}, "invalid image repo me:secret@r.io/a/b"),
    ({"image": "a/b c"}, "invalid image repo a/b c"),
    ({"nodeNames": None}, "both NodeNames and LabelSelector are NOT specified"),
    ({"nodeNames": []}, "both NodeNames and LabelSelector are NOT specified"),
    ({"labelSelector": {}}, "both NodeNames and LabelSelector are specified"),
    ({"nodeNames": ["n"] * 5001}, "spec.nodeNames: 5001 nodes; a job has at most 5000; split it into several jobs"),
    *(
        ({"nodeNames": [name]}, f'spec.nodeNames: "{shown_name}" is not a valid node name')
        for name, shown_name in (
            ("", ""), ("a/b", "a/b"), ("..", ".."), ("a\nb", r"a\nb"), ("A", "A"), ("-a", "-a"), ("a..b", "a..b"),
            ("x" * 254, "x" * 80 + "…"),
        )
    ),
    ({"nodeNames": None, "labelSelector": {"matchLabels": {"a b": "c"}}},
     'spec.labelSelector.matchLabels: "a b" is not a valid label key'),
    ({"nodeNames": None, "labelSelector": {"matchLabels": {"a": "-"}}},
     'spec.labelSelector.matchLabels.a: "-" is not a valid label value'),
    ({"nodeNames": None, "labelSelector": {"matchLabels": {"a" * 64: "b"}}},
     f'spec.labelSelector.matchLabels: "{"a" * 64}" is not a valid label key'),
    ({"nodeNames": None, "labelSelector": {"matchExpressions": [{"key": "a", "operator": "Equals"}]}},
     'spec.labelSelector.matchExpressions[0].operator: "Equals" is not an operator; '
     'write In, NotIn, Exists or DoesNotExist'),
    ({"nodeNames": None, "labelSelector": {"matchExpressions": [{"key": "a", "operator": "In"}]}},
     "spec.labelSelector.matchExpressions[0].operator: In needs values"),
    ({"nodeNames": None, "labelSelector": {"matchExpressions": [{"key": "a", "operator": "Exists", "values": ["b"]}]}},
     "spec.labelSelector.matchExpressions[0].operator: Exists takes no values"),
    *(
        ({"imageDigestGatter": {"amd64": digest}},
         f'spec.imageDigestGatter.amd64: "{digest}" is not a digest; write sha256: and 64 digits of 0-9 and a-f')
        for digest in (A[:-1], A.upper(), "sha256:" + "A" * 64, "sha512:" + "a" * 64, "a" * 64)
    ),
    ({"imageDigestGatter": {"digests": {"../x": A}}},
     'spec.imageDigestGatter.digests: "../x" is not a valid architecture name'),
    ({"imageDigestGatter": {"registryAPI": {"host": "http://r.io", "token": "t"}}},
     'spec.imageDigestGatter.registryAPI.host: "http://r.io" is not a host; '
     'write one like registry.io:5000, without a scheme'),
    ({"imageDigestGatter": {"registryAPI": {"host": "r.io", "token": "t\r\nX: y"}}},
     "spec.imageDigestGatter.registryAPI.token: it is too long or contains control characters"),
    ({"upgradeTool": "../keadm"},
     'spec.upgradeTool: "../keadm" is not the name of a provider; write one like keadm'),
    ({"timeoutSeconds": -1}, "spec.timeoutSeconds: -1 is out of range; give 0 to 2147483647"),
    *(({"concurrency": n}, f"spec.concurrency: {n} is out of range; give 1 to 2147483647") for n in (0, -1, 2**31)),
    *(
        ({"failureTolerate": text}, f'spec.failureTolerate: "{text}" is neither a ratio from 0 to 1 nor a '
         "percentage; write one like 0.1 or 10%")
        for text in ("10", "-1%", "101%", "NaN", "Inf", "0.1%x", "1.1", "1e-1", " 0.1", "١", "0x1", "0." + "1" * 20)
    ),
    ({"checkItems": ["gpu"]}, 'spec.checkItems: "gpu" is not a valid item; use cpu, mem or disk'),
    ({"checkItems": ["cpu"] * 17}, "spec.checkItems: at most 16 items, each cpu, mem or disk"),
    ({"onOffline": "skip"}, 'spec.onOffline: "skip" is not a valid value; write Skip, Wait or Fail'),
    ({"imageDigestGatter": {"digests": {f"a{n}": A for n in range(17)}}},
     "spec.imageDigestGatter.digests: 17 entries; give at most 16"),
    ({"nodeNames": None, "labelSelector": {"matchExpressions": [{"key": "a", "operator": "In", "values": [""] * 257}]}},
     "spec.labelSelector.matchExpressions[0].values: 257 items; give at most 256"),
    ({"windows": [{"start": "25:00", "end": "04:00"}] * 17},
     "spec.windows: a job has at most 16 windows; list several days in one window"),
    ({"windows": [{"days": ["ſun"], "start": "22:00", "end": "04:00"}]},
     'spec.windows[0].days: "ſun" is not a day or a range of days; write one like Sat or Mon-Fri'),
    ({"rollback": {"nodeVersions": {"a": "x"}}, "nodeNames": ["a"]},
     'spec.rollback.nodeVersions.a: "x" is not a version; write one like v1.23.0'),
    ({"retry": -1}, "spec.retry: -1 is out of range; give 0 to 2147483646"),
]  # fmt: skip


@pytest.mark.parametrize(("fields", "problem"), BAD, ids=[problem[:60] for _, problem in BAD])
def test_invalid_spec_gets_its_error_message(fields: dict[str, Any], problem: str) -> None:
    found = problems(spec(**fields))
    assert found == [problem]
    assert found[0].isprintable()


def test_all_errors_are_reported_with_kubeedge_checks_first() -> None:
    bad = spec(version="x", image="y", nodeNames=["a"], labelSelector={}, concurrency=0, failureTolerate="10")
    found = problems(bad)
    assert found[:3] == ["invalid version x", "invalid image repo y", "both NodeNames and LabelSelector are specified"]
    assert [one.partition(":")[0] for one in found[3:]] == ["spec.concurrency", "spec.failureTolerate"]


def test_many_invalid_names_give_a_short_error_list() -> None:
    found = problems(spec(nodeNames=[f"_{i}" for i in range(1000)]))
    assert len(found) == 4
    assert found[-1] == "spec.nodeNames: 997 more are not valid"


def test_stored_job_that_breaks_limits_is_decoded() -> None:
    stored = (
        b"""{"metadata": {}, "spec": {"version": "x", "concurrency": 0}, "status": {"phase": "New", "total": -1}}"""
    )

    job = msgspec.json.decode(stored, type=NodeUpgradeJob)

    assert (job.spec.version, job.spec.concurrency, job.status.phase, job.status.total) == ("x", 0, "New", -1)


def test_spec_without_a_version_fails_to_decode() -> None:
    with pytest.raises(msgspec.ValidationError, match="missing required field `version`"):
        msgspec.convert({"image": "kubeedge/installation-package:v1.23.1"}, NodeUpgradeJobSpec)


@pytest.mark.parametrize("name", ["a" * 253, "a." * 126 + "a", "a" * 252 + "-", "." * 253, "a-" * 126 + "-"])
def test_hostile_node_names_are_validated_quickly(name: str) -> None:
    """A regular expression that backtracks would run into the test's timeout."""
    assert problems(spec(nodeNames=[name] * 5000))


# ---- KubeEdge's vectors ---------------------------------------------------------------------------------------------

OURS_DIFFER_VERSION = {
    "1.0.0": "read as v1.0.0",
    "v1.23.1+build": "K3s' versions have a build",
    "v1.23.1-12+abc": "as git describe writes them",
}


@pytest.mark.parametrize(("version", "theirs"), vector("rule_version_regex").items())
def test_versions_match_kubeedge_except_as_listed(version: str, theirs: bool) -> None:
    ours = f"invalid version {version}".rstrip("\n") not in (
        one.replace(r"\n", "") for one in problems(spec(version=version))
    )
    assert ours is (not theirs if version in OURS_DIFFER_VERSION else theirs)


OURS_DIFFER_IMAGE = {
    "a/B": "no registry has repositories in upper case: it would fail at every node",
    "[::1]:5000/a": "a registry may have an IPv6 address",
}


@pytest.mark.parametrize(("image", "theirs"), vector("rule_image_repo_regex").items())
def test_images_match_kubeedge_except_as_listed(image: str, theirs: bool) -> None:
    if image == "":
        assert theirs is False
        assert problems(spec(image="")) == [], "like KubeEdge's webhook, which does not apply its pattern to no image"
        return
    ours = problems(spec(image=image)) == []
    assert ours is (not theirs if image in OURS_DIFFER_IMAGE else theirs)


@pytest.mark.parametrize("name", ["cr_v1alpha2_nodeupgradejob_failure", "cr_v1alpha2_nodeupgradejob_in_progress"])
def test_kubeedge_objects_are_valid(name: str) -> None:
    job = msgspec.convert(vector(name), NodeUpgradeJob)
    assert problems(job.spec) == []
    assert job.status.node_status
    assert len(job.status.node_status) == 2


def test_recorded_kubeedge_job_history_is_valid() -> None:
    for _, _, _, _, stored in vector("captured_nodeupgradejob_status_history"):
        assert problems(msgspec.convert(stored, NodeUpgradeJob).spec) == []


@given(st.text(min_size=0, max_size=40))
def test_version_parsing_never_raises(text: str) -> None:
    assert numbers(text) is None or len(numbers(text) or ()) == 3


def test_huge_version_number_is_not_parsed() -> None:
    assert numbers("v" + "9" * 10**6 + ".1.1") is None
