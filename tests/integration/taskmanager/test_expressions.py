"""The expressions of `waitFor` give the results that kube-apiserver gives in a ValidatingAdmissionPolicy."""

import itertools
import json
from datetime import UTC, datetime

import pytest
from msgspec import Raw

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec, WaitCondition
from modules.clients.expressions.evaluation import find_objections
from modules.clients.expressions.syntax import expression_problems
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import POLICY_APISERVER
from tests.support.tools.waiting import wait_until

ELEMENTS = {"t": {"reason": "X"}, "f": {"reason": "Y"}, "e": {}}
LISTS = {
    "of_" + "".join(keys): [ELEMENTS[key] for key in keys]
    for n in range(3)
    for keys in itertools.product("tfe", repeat=n)
}
SAMPLE = {
    "apiVersion": "example.com/v1", "kind": "Sample", "metadata": {"name": "a"}, "none": None, "text": "Ab é",
    "count": 3, "share": 1.5, "labels": {"a/b": "c", "size": "d"}, "time": "2020-03-01T10:20:30Z", **LISTS,
}  # fmt: skip
WRITTEN = r"""
has(object.none)
has(object.none.a)
!has(object.none.a) || object.none.a == 1
has(object.none.a.b)
has(object.absent.a)
has(object.labels.size)
has(object.of_et[0].reason)
object.none == null
object.none.a == 1
object.absent == 1 || true
object.absent == 1 && false
object.absent == 1 || false
object.none.all(c, true)
object.text.all(c, true)
object.labels.exists(k, object.labels[k] == "c")
object.of_tf.all(a, object.of_et.exists(b, b.reason == a.reason))
object.of_tf.exists(a, object.of_et.exists(b, b.reason == a.reason))
object.of_t.filter(a, object.of_et.exists(b, b.reason == a.reason)).size() == 1
object.of_et.exists(c, c.reason == "X" && object.count == 3)
object.of_et.exists(c, c.reason == "X" || c.node == 1)
object.of_ef.exists(c, c.reason == "X") || object.count == 3
!object.of_ef.exists(c, c.reason == "X")
object.of_tf.map(c, c.reason) == ["X", "Y"]
object.of_tf.map(c, c.reason).join("-") == "X-Y"
object.of_tf[2].reason == "X"
"a/b" in object.labels
"count" in (object)
object["labels"]["a/b"] == "c"
object.count in [1, 3,]
size(object.text) == 4
object.labels.size() == 2
size(object.none) == 0
object.count == 3.0
object.count < 3.5e+0
object.count == "3"
object.count + 1.0 > .5
object.count / 2 == 1 && object.count % 2 == 0x1
object.count / 0 == -1
int(object.share) == 1 && double(object.count) > object.share && uint(object.count) == 3u
string(object.count) == "3" && bool("true") && bytes("a") == b"a"
type(object.text) == string && dyn(1) == 1
object.count > 2 ? object.text != "" : object.absent == 1
object.text.startsWith("Ab") && object.text.endsWith("é") && object.text.contains(" ")
object.text.matches(r'^\w+ ') // has(
object.text != "size(\")" && object.text != '''it's ]'''
object.of_tf.contains("X")
object.text.lowerAscii() == "ab é" && object.text.upperAscii() == "AB é"
object.text.split(" ")[0] == " Ab ".trim()
object.text.replace("A", "c").substring(0, 2) == "cb"
object.text.substring(9) == ""
object.text.indexOf("b") == 1
timestamp(object.time) + duration("1h30m") > timestamp("2020-03-01T11:00:00Z")
timestamp(object.time).getHours() == 10 && timestamp(object.time).getMonth() == 2
timestamp(object.time).getDayOfWeek() == 0 && duration("90m").getMinutes() == 90
timestamp(object.text) < timestamp(object.time)
"""
EXPRESSIONS = [
    *WRITTEN.strip().splitlines(),
    *(f'object.{name}.{macro}(c, c.reason == "X")' for name in LISTS for macro in ("exists", "all", "exists_one")),
]
INVALID = ['object.text.startswith("A")', "object.text.startsWith()", "len(object.text) == 1", "object.text.int() == 1"]
API = "admissionregistration.k8s.io/v1"


def policy(name, expression):
    rule = {"apiGroups": ["example.com"], "apiVersions": ["*"], "operations": ["CREATE"], "resources": ["samples"]}
    spec = {
        "matchConstraints": {"resourceRules": [rule], "objectSelector": {"matchLabels": {"case": name}}},
        "validations": [
            {"expression": f"({expression}\n) ? true : false", "message": "is-false"},
            {"expression": "false", "message": "is-true"},
        ],
    }
    return {"apiVersion": API, "kind": "ValidatingAdmissionPolicy", "metadata": {"name": name}, "spec": spec}


def binding(name):
    spec = {"policyName": name, "validationActions": ["Deny"]}
    return {"apiVersion": API, "kind": "ValidatingAdmissionPolicyBinding", "metadata": {"name": name}, "spec": spec}


def ours(expression):
    if list(expression_problems(NodeUpgradeJobSpec(version="", wait_for=(WaitCondition(name="a", expr=expression),)))):
        return "refused"
    (objection,) = find_objections(expression, [Raw(json.dumps(SAMPLE).encode())], [None], datetime.now(UTC))
    return "is-true" if objection is None else "resulted in error" if objection.error else "is-false"


@pytest.fixture
def server(tmp_path):
    started = ApiServer.started(tmp_path, POLICY_APISERVER)
    yield started
    started.remove()


def define_samples(server):
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": "example.com", "scope": "Cluster", "names": {"kind": "Sample", "plural": "samples"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }  # fmt: skip
    crd = {"metadata": {"name": "samples.example.com"}, "spec": spec}
    assert server.request("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd).status == 201


def test_results_are_those_of_kube_apiserver(server):
    def create(name, expression):
        server.request("POST", f"/apis/{API}/validatingadmissionpolicybindings", binding(name))
        return server.request("POST", f"/apis/{API}/validatingadmissionpolicies", policy(name, expression)).status

    def result(name):
        sample = SAMPLE | {"metadata": {"name": "a", "labels": {"case": name}}}
        answer = str(server.request("POST", "/apis/example.com/v1/samples?dryRun=All", sample).body)
        return next((word for word in ("resulted in error", "is-false", "is-true") if word in answer), None)

    define_samples(server)
    cases = {f"case-{number}": expression for number, expression in enumerate((*EXPRESSIONS, *INVALID))}
    refused = {name for name, expression in cases.items() if create(name, expression) == 422}
    theirs = {
        expression: "refused" if name in refused else wait_until(lambda name=name: result(name), expression, 60)
        for name, expression in cases.items()
    }
    assert [cases[name] for name in cases if name in refused] == INVALID
    assert {expression: ours(expression) for expression in theirs} == theirs
