"""The other kinds of job: their CRDs, their internal form, their validation and the status of v1alpha1."""

import json

import pytest

from beehive.api.crd.kind_crd import kind_crd
from beehive.api.crd.upgrade_job_crd import as_yaml
from beehive.api.objects.kinds import CONFIG_UPDATES, OPTIONAL_KINDS, PULLS, decode_job, decode_spec, nest_spec
from beehive.api.v1alpha1.convert import V1ALPHA1, V1ALPHA2, converted
from beehive.api.validation.immutability import change_problems
from beehive.api.validation.job_rules import problems
from beehive_cli.job.manifests import validate_text
from tests import TOP

TEMPLATE = "spec.imagePrePullTemplate"


def pull(**fields):
    return decode_spec(PULLS, nest_spec(PULLS, {"images": ["nginx"], "nodeNames": ["a"], **fields}))


def update(**fields):
    return decode_spec(CONFIG_UPDATES, {"updateFields": {"a.b": "1"}, "nodeNames": ["a"], **fields})


@pytest.mark.parametrize("kind", OPTIONAL_KINDS, ids=lambda kind: kind.name)
def test_shipped_crd_is_current(kind):
    assert (TOP / f"configs/crd/{kind.plural}.yaml").read_text() == as_yaml(kind_crd(kind)), "run make manifests"


def test_fields_that_the_kind_lacks_have_no_effect():
    """KubeEdge's CRD, or a server that does not prune, may store them."""
    spec = pull(drain={}, target="kubelet", version="v1.2.3")
    assert (spec.drain, spec.target, spec.version) == (None, None, "")
    assert update(restores="other", work={"type": "Pull"}).work == update().work


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (pull(images=[]), f"{TEMPLATE}.images: it is empty"),
        (pull(images=["Nginx:1"]), f'{TEMPLATE}.images: "Nginx:1" is not the name of an image'),
        (pull(imageSecrets="regcred"), f'{TEMPLATE}.imageSecrets: "regcred" does not name a Secret'),
        (pull(concurrency=0), f"{TEMPLATE}.concurrency: 0 is out of range"),
        (pull(onOffline="Later"), 'spec.onOffline: "Later"'),
        (pull(nodeNames=[]), "both NodeNames and LabelSelector are NOT specified"),
        (update(updateFields={}), "spec.updateFields: give 1 to 64 fields"),
        (update(updateFields={"": "1"}), 'spec.updateFields: "" is not a path'),
        (update(target="beehive"), "spec.target: Beehive's own settings cannot be changed"),
        (update(rollback={}), "spec.rollback.job: it is missing"),
    ],
)
def test_problem_names_the_field_as_the_manifest_has_it(spec, expected):
    (problem,) = problems(spec)
    assert problem.startswith(expected)


def test_valid_specs_have_no_problems_and_only_the_controls_can_change():
    images = ["nginx", "localhost:5000/a/b:1.0", f"[::1]:5000/a:1@sha256:{'0' * 64}"]
    assert problems(pull(images=images, imageSecrets="a/b, c/d.e")) == problems(update()) == []
    assert change_problems(pull(), pull(suspend=True, retry=1)) == []
    assert change_problems(pull(), pull(images=["other"]))[0].endswith(": images")
    assert change_problems(update(), update(updateFields={"a.b": "2"}))[0].endswith(": updateFields")


def test_file_is_validated_with_lines():
    head = "apiVersion: operations.kubeedge.io/v1alpha2\nkind: {}\nmetadata: {{name: a}}\nspec:\n"
    texts = (
        head.format("ImagePrePullJob") + "  imagePrePullTemplate:\n    nodeNames: [a]\n    image: [b]\n",
        head.format("ImagePrePullJob") + "  imagePrePullTemplate:\n    nodeNames: [a]\n    images: [B]\n",
        head.format("ConfigUpdateJob") + "  nodeNames: [a]\n  updateFields:\n    a.b: true\n",
        head.format("ConfigUpdatJob") + "  nodeNames: [a]\n",
    )
    assert [one.describe() for text in texts for one in validate_text(text).problems] == [
        f"line 7: {TEMPLATE}.image: no such field; did you mean images?",
        f'line 7: {TEMPLATE}.images: "B" is not the name of an image; write one like nginx:1.27',
        'line 7: spec.updateFields.a.b: expected a text, found true; write it in quotes: "true"',
        "line 2: kind: expected ConfigUpdateJob, found ConfigUpdatJob",
    ]


def stored(status):
    spec = {"imagePrePullTemplate": {"images": ["a"]}}
    return {"apiVersion": V1ALPHA2, "kind": PULLS.name, "metadata": {"name": "a"}, "spec": spec, "status": status}


def test_v1alpha1_shows_its_own_status_and_converts_back_whole():
    images = [{"image": "a", "status": "False", "reason": "gone"}]
    item = stored({"phase": "Failure", "nodeStatus": [{"nodeName": "n", "phase": "Failure", "imageStatus": images}]})
    old = converted(item, V1ALPHA1)
    (node,) = old["status"]["status"]
    assert (old["status"]["state"], node["nodeStatus"]["action"]) == ("Failed", "Failure")
    assert node["imageStatus"] == [{"image": "a", "state": "Failed", "reason": "gone"}]
    assert converted(old, V1ALPHA2) == item


def test_job_that_kubeedges_first_controller_finished_is_not_run_again():
    node = {"nodeStatus": {"nodeName": "n", "state": "Successful"}, "imageStatus": [{"image": "a"}]}
    states = ("Successful", "Pulling")
    done, unfinished = (decode_job(PULLS, json.dumps(stored({"state": one, "status": [node]}))) for one in states)
    assert (done.status.phase, done.status.node_status[0].phase) == ("Completed", "Successful")
    assert unfinished.status.phase == ""
