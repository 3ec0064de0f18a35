"""Generate `tests/vectors/kubeedge/differences.md`, the vectors on which Beehive and KubeEdge differ.

Beehive's results are computed by the product's own code on every run. Only the reasons for differences are written
down, here or in the tests that examine a vector more closely.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
import yaml

from beehive.api.objects.nodeupgradejob import JobStatus, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.v1alpha1.convert import V1ALPHA1, V1ALPHA2, converted
from beehive.api.validation.job_rules import problems
from beehive.api.values.tolerance import tolerance
from beehive.api.values.version import agent_version, is_newer, same
from modules.admission import review
from modules.admission.mutation import mutated
from modules.admission.review_types import Reply, ReviewResponse, decode_review, encode_response
from modules.admission.server import KUBEEDGE_MUTATE, KUBEEDGE_VALIDATE
from modules.clients.oci.reference import parse_repository
from modules.taskmanager.cloud.plan import PendingUpdates, plan
from tests import TOP
from tests.support.fakes.jobs import START, a_job, an_entry, fleet, nodes, with_status
from tests.support.kubeedge_comparison.frames import down, posts, up
from tests.support.kubeedge_comparison.rows import Row, with_reasons
from tests.vectors import vector

# ---- values of single fields -------------------------------------------------------------------------------------


def _result(**fields: Any) -> str:
    spec = {"version": "v1.23.1", "nodeNames": ["edge-a"], **fields}
    return "rejected" if problems(msgspec.convert(spec, NodeUpgradeJobSpec)) else "accepted"


def versions() -> list[Row]:
    cases = ((text, "accepted" if good else "rejected", _result(version=text))
             for text, good in vector("rule_version_regex").items())  # fmt: skip
    return with_reasons(cases, {
        "1.0.0": "read as v1.0.0",
        "v1.23.1+build": "K3s versions have build metadata: v1.30.4+k3s1",
        "v1.23.1-12+abc": "git describe produces this form",
    })  # fmt: skip


def images() -> list[Row]:
    cases = ((text, "accepted" if good else "rejected", _result(image=text))
             for text, good in vector("rule_image_repo_regex").items())  # fmt: skip
    return with_reasons(cases, {
        "": "an empty image selects the default; KubeEdge's webhook also skips its pattern in that case",
        "a/B": "repository names are lower case, so the pull would fail on every node",
        "[::1]:5000/a": "a registry may have an IPv6 address",
    })  # fmt: skip


def repositories() -> list[Row]:
    cases = ((text, theirs, parse_repository(text).name) for text, theirs in vector("rule_v1alpha1_image_repo").items())
    return with_reasons(cases, {})


def skips() -> list[Row]:
    def ours(node: str, wanted: str) -> bool:
        runs = agent_version(node)
        return same(runs, wanted) or is_newer(runs, wanted)

    cases = ((case, _skipped(theirs), _skipped(ours(*case.split(" | "))))
             for case, theirs in vector("rule_v1alpha1_filter_version_true_means_skip").items())  # fmt: skip
    return with_reasons(cases, {})


def _skipped(skips: bool) -> str:
    return "skipped" if skips else "upgraded"


# ---- the end of a job --------------------------------------------------------------------------------------------


def ends() -> list[Row]:
    cases = ((f"{one['Fail']} of {one['Total']} failed, {one['Proc']} in progress, tolerate {one['Tolerate']!r}",
              one["Phase"], _phase(one["Total"], one["Proc"], one["Fail"], one["Tolerate"]))
             for one in vector("rule_job_phase_from_counts"))  # fmt: skip
    exact, bad = "Beehive computes exactly; KubeEdge rounds to hundredths", "rejected when the job is created"
    return with_reasons(cases, {
        "1 of 10 failed, 0 in progress, tolerate ''": "the documented default is 0.1, but KubeEdge uses 0",
        "1 of 3 failed, 0 in progress, tolerate '0.33'": exact,
        "1 of 3 failed, 0 in progress, tolerate '0.333'": exact,
        "1 of 1000 failed, 0 in progress, tolerate '0'": exact,
        "4 of 1000 failed, 0 in progress, tolerate '0'": exact,
        "5 of 1000 failed, 0 in progress, tolerate '0.005'": exact,
        "10 of 10 failed, 0 in progress, tolerate '2'": f"a ratio cannot exceed 1: {bad}",
        "1 of 10 failed, 0 in progress, tolerate '10%'": "percentages are accepted",
        **{f"{failed} of 10 failed, 0 in progress, tolerate {text!r}": f"not a ratio: {bad}"
           for failed, text in ((1, "abc"), (0, "abc"), (1, "-1"))},
        **{f"1 of 10 failed, 0 in progress, tolerate {text!r}": f"{bad}; KubeEdge panics and the job stays in Init"
           for text in ("NaN", "Inf")},
    })  # fmt: skip


def _phase(total: int, under_way: int, failed: int, tolerate: str) -> str:
    try:
        tolerance(tolerate)
    except ValueError:
        return "rejected"
    names = [f"edge-{number}" for number in range(total)]
    phases = ["InProgress"] * under_way + ["Failure"] * failed
    phases += ["Successful"] * (total - len(phases))
    entries = tuple(an_entry(name, phase) for name, phase in zip(names, phases, strict=True))
    status = JobStatus(phase="InProgress", observed_generation=1, node_status=entries)
    job = with_status(a_job(*names, failure_tolerate=tolerate), status)
    planned = plan({job.metadata.uid: job}, nodes(*names), fleet(*names), PendingUpdates(), START).statuses
    return planned[job.metadata.uid].phase


# ---- whole objects -----------------------------------------------------------------------------------------------


def objects() -> list[Row]:
    names = ("v1alpha1_nodeupgradejob", "v1alpha2_nodeupgradejob_failure", "v1alpha2_nodeupgradejob_in_progress")
    rows = [_object(f"cr_{name}") for name in names]
    history = [state for _, _, _, _, state in vector("captured_nodeupgradejob_status_history")]
    found = {_read(state) for state in history}
    theirs = f"wrote {len(history)} states of one job"
    return [*rows, Row("captured_nodeupgradejob_status_history", theirs, " and ".join(sorted(found)))]


def _object(name: str) -> Row:
    return Row(name, "wrote it", _read(vector(name)))


def _read(theirs: dict[str, Any]) -> str:
    """Describe whether a KubeEdge job is valid and survives a round trip through the other API version."""
    here = theirs["apiVersion"].rpartition("/")[2]
    there = V1ALPHA1 if here.endswith("2") else V1ALPHA2
    back = converted(converted(theirs, there), theirs["apiVersion"])
    stored = theirs if here.endswith("2") else converted(theirs, V1ALPHA2)
    wrong = problems(msgspec.convert(stored, NodeUpgradeJob).spec)
    if wrong:
        return f"rejected: {wrong[0]}"
    return (
        "accepted, and unchanged by a round trip through the other version"
        if back == theirs
        else "changed by conversion"
    )


# ---- reviews -----------------------------------------------------------------------------------------------------


def reviews() -> list[Row]:
    """Compare the recorded reviews, sending each to Beehive's webhook of the same kind."""
    cases = vector("admission_reviews_from_real_server")
    rows = (
        (name, _summary(case["response"], case["http_status"]), _response(name, case)) for name, case in cases.items()
    )
    schema = "the schema's other defaults are added too, and given values are kept"
    return with_reasons(rows, {
        "validate_update_spec_changed": "the message names the fields",
        "validate_update_digest_amd64_changed_via_v1alpha2_is_allowed":
            "KubeEdge compares in v1alpha1, which has no such field",
        "mutate_create_defaults": schema, "mutate_create_nothing_to_do": schema,
        "mutate_create_timeout_zero_stays_zero": schema,
        "mutate_create_negative_concurrency_stays": schema + "; the validating webhook and the schema reject it",
        "mutate_wrong_type": "the validating webhook and the schema reject it instead",
        "wrong_content_type_empty_200": "an empty 200 would hide the error",
        "not_json": "a valid response needs the uid of the request",
    })  # fmt: skip


def _response(name: str, case: dict[str, Any]) -> str:
    kind = "text/plain" if name == "wrong_content_type_empty_200" else "application/json"
    request = case["request"]
    asked = decode_review(kind, request.encode() if isinstance(request, str) else json.dumps(request).encode())
    if isinstance(asked, Reply):
        return f"{asked.status}: {_short(asked.body.decode().strip())}"
    answer = mutated(asked) if name.startswith("mutate") else review.evaluate(asked)
    whole = msgspec.json.decode(encode_response(answer).body, type=ReviewResponse).response
    return _describe_response(msgspec.to_builtins(whole))


def _summary(answer: Any, status: int) -> str:
    return _describe_response(answer["response"]) if answer else f"{status}, empty"


def _describe_response(response: Mapping[str, Any]) -> str:
    if not response["allowed"]:
        return f"rejected: {_short(response['status']['message'])}"
    added = [one["path"].removeprefix("/spec/") for one in _patch(response)]
    return f"allowed; adds {', '.join(sorted(added))}" if added else "allowed"


def _patch(response: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    yield from msgspec.json.decode(msgspec.convert(response["patch"], bytes)) if response.get("patch") else ()


def _short(sentence: str) -> str:
    return sentence if len(sentence) <= 110 else f"{sentence[:109]}…"


# ---- how the webhook is registered -------------------------------------------------------------------------------


def registrations() -> list[Row]:
    registered = vector("admission_webhook_configurations_registered")
    shipped = [one for one in yaml.safe_load_all((TOP / "configs/webhooks.yaml").read_text()) if "webhooks" in one]
    known = {KUBEEDGE_VALIDATE: "Validating", KUBEEDGE_MUTATE: "Mutating"}
    cases = []
    for path, kind in known.items():
        (theirs,) = [hook for one in registered for hook in one["webhooks"]
                     if hook["clientConfig"]["service"]["path"] == path]  # fmt: skip
        (ours,) = [hook for one in shipped for hook in one["webhooks"] if one["kind"].startswith(kind)]
        cases.append((path, _registered(theirs), _registered(ours)))
    judged = "the controller validates each job again, so an outage need not block requests"
    return with_reasons(cases, {
        KUBEEDGE_VALIDATE: f"v1alpha1 is converted first; a DELETE is never rejected; {judged}",
        KUBEEDGE_MUTATE: "the same, and an update is never rewritten (GitOps tools would revert the change)",
    })  # fmt: skip


def _registered(hook: Mapping[str, Any]) -> str:
    (rule,) = (one for one in hook["rules"] if "nodeupgradejobs" in one["resources"])
    policy = hook.get("failurePolicy", "Fail")
    return f"{', '.join(rule['operations'])} of {', '.join(rule['apiVersions'])}; failure policy: {policy}"


TABLES = (
    ("Versions", "rule_version_regex", versions),
    ("Image repositories", "rule_image_repo_regex", images),
    ("Image name normalization", "rule_v1alpha1_image_repo", repositories),
    ("Skipped nodes (node version, job version)", "rule_v1alpha1_filter_version_true_means_skip", skips),
    ("Final job phase", "rule_job_phase_from_counts", ends),
    ("Objects that KubeEdge wrote", "cr_*, captured_nodeupgradejob_status_history", objects),
    ("Admission reviews", "admission_reviews_from_real_server", reviews),
    ("Webhook registration", "admission_webhook_configurations_registered", registrations),
    ("Frames from a KubeEdge cloud: Beehive's response or its equivalent frame", "ws_downstream_*", down),
    ("Frames from a KubeEdge node to Beehive's cloud", "ws_upstream_*, ws_ack_*, ws_error_*, ws_keepalive_*", up),
    ("HTTP requests from keadm", "http_post_*", posts),
)


def page() -> str:
    """Render the whole document."""
    text = [
        "# Differences from KubeEdge",
        "",
        "This page lists where Beehive differs from KubeEdge on the recorded cases in `tests/vectors/kubeedge`. A job",
        "that KubeEdge wrote is accepted, and unchanged by a round trip through the other API version.",
        "`pytest tests/unit/beehive/messages/test_kubeedge_comparison.py --rewrite` generates the page.",
    ]
    for title, source, read in TABLES:
        rows = read()
        different = [row for row in rows if row.why]
        text += ["", f"## {title}", "", f"{len(different) or 'None'} of the {len(rows)} cases of `{source}` differ."]
        if different:
            text += ["", "| Case | KubeEdge | Beehive | Reason |", "|---|---|---|---|", *_lines(different)]
    return "\n".join(text) + "\n"


def _lines(rows: list[Row]) -> list[str]:
    """Return one line for all cases that have the same results."""
    cases: dict[tuple[str, ...], list[str]] = {}
    for row in rows:
        results = (row.theirs, row.ours, row.why)
        cases.setdefault(results, []).append(f"`{json.dumps(row.case, ensure_ascii=False)[1:-1] or ' '}`")
    return [f"| {' | '.join(map(_cell, ('; '.join(names), *results)))} |" for results, names in cases.items()]


def _cell(text: str) -> str:
    return text.replace("|", "\\|").replace("\n", " ")
