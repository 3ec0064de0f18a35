"""ConfigUpdateJobs on two real EdgeCores, with Beehive installed as the docs say and no setting changed."""

import json
import re

import pytest
import yaml

from modules.upgrader.kinds.configuration import edgecore_fields, schema, tree
from tests.support.cluster import kubeedge
from tests.support.cluster.kubeedge import NEW, CloudCore
from tests.support.cluster.quickstart import build_and_publish, install, versions
from tests.support.manual.docs import blocks
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(2400)
FILE, NAMES = "/etc/kubeedge/config/edgecore.yaml", ("edge-7", "edge-8")
MANIFEST = """
apiVersion: operations.kubeedge.io/v1alpha2
kind: ConfigUpdateJob
metadata:
  name: {name}
spec:
  failureTolerate: "0.3"
  concurrency: 1
  timeoutSeconds: 180
  updateFields: {fields}
  labelSelector:
    matchLabels:
      node-role.kubernetes.io/edge: ""
      node-role.kubernetes.io/agent: ""
"""


@pytest.fixture(scope="module")
def edges(cluster, workstation):
    cluster.add_node("cloud-1", "1.34.3")
    hosts, cloudcore = [cluster.add_node(name) for name in NAMES], CloudCore(cluster)
    kubeedge.publish(cluster, NEW)
    for host in hosts:
        cloudcore.join(host, NEW)
        cluster.wait_for_node(host.name, NEW)
    build_and_publish(workstation)
    workstation.type(blocks("beside-kubeedge.md", "Beehive instead of KubeEdge's upgrades")[0])
    install(workstation)
    for name in NAMES:
        wait_until(lambda name=name: versions(cluster, name), f"the inventory of {name}", 300, pause=1)
    return hosts


def run(cluster, workstation, name, fields):
    """Apply a manifest in KubeEdge's form, and return the entries of the finished job."""
    cluster.api.kubectl("apply", "-f", "-", stdin=MANIFEST.format(name=name, fields=json.dumps(fields)))
    workstation.type(f"beehive job watch {name} || true")
    return cluster.api.get("configupdatejob", name)["status"]["nodeStatus"]


def test_settings_take_effect_and_are_taken_back(cluster, workstation, edges, record_property):
    def pods():
        return [cluster.api.get("node", name)["status"]["capacity"]["pods"] for name in NAMES]

    before = [edge.machine.path(FILE).read_text() for edge in edges]
    kubelet = "modules.edged.tailoredKubeletConfig"
    entries = run(cluster, workstation, "tune", {f"{kubelet}.maxPods": "57", f"{kubelet}.readOnlyPort": "10351"})
    record_property("transcript", workstation.type("beehive job describe tune"))
    assert [entry["phase"] for entry in entries] == ["Successful"] * 2, entries
    assert f"{kubelet}.maxPods: 110 -> 57 [edgecore.yaml]" in entries[0]["changes"]
    assert "ignored probes" not in json.dumps(entries)
    wait_until(lambda: pods() == ["57"] * 2, "the Nodes have the new capacity", 120, pause=1)
    expected = [text.replace("maxPods: 110", "maxPods: 57").replace(": 10350", ": 10351") for text in before]
    assert [edge.machine.path(FILE).read_text() for edge in edges] == expected

    workstation.type("beehive job rollback tune --name back --yes; beehive job watch back")
    assert [edge.machine.path(FILE).read_text() for edge in edges] == before
    wait_until(lambda: pods() == ["110"] * 2, "the Nodes have their earlier capacity", 120, pause=1)


def test_wrong_cloudcore_address_is_rolled_back_by_the_first_host(cluster, workstation, edges, record_property):
    before, other = [edge.machine.path(FILE).read_text() for edge in edges], edges[1].main_pid("edgecore")
    first, second = run(cluster, workstation, "wrong", {"modules.edgeHub.websocket.server": "127.0.0.1:10009"})
    record_property("transcript", workstation.type("beehive job describe wrong"))
    assert (first["phase"], first["reasonCode"]) == ("Failure", "RolledBack"), first
    assert "with the new configuration" in first["reason"], "the host must notice the fault without the cloud"
    assert (second["phase"], second["reasonCode"]) == ("Skipped", "BudgetExceeded"), second
    assert [edge.machine.path(FILE).read_text() for edge in edges] == before
    assert edges[1].main_pid("edgecore") == other
    cluster.wait_for_node(edges[0].name, NEW)


def test_job_from_the_command_line(cluster, workstation, edges):
    workstation.type("beehive job create heartbeat --set modules.edgeHub.heartbeat=20 --nodes edge-7 --yes")
    workstation.type("beehive job watch heartbeat")
    assert "modules.edgeHub.heartbeat: 15 -> 20" in workstation.type("beehive job describe heartbeat")
    assert "heartbeat: 20" in edges[0].machine.path(FILE).read_text()


def test_table_has_every_field_of_the_default_configuration(edges):
    defaults = yaml.safe_load(edges[0].machine.run("edgecore", "--defaultconfig"))
    found = list(tree.differences({}, defaults))
    assert len(found) > 100
    for keys, _, _ in found:
        assert schema.resolve(schema.show(keys), schema.EDGECORE, strict=True)[0] == keys


def test_edgecore_has_every_field_of_the_table_with_its_type(edges):
    """EdgeCore names a field's Go type when it rejects a value. An unknown feature gate ends it if it accepts one."""
    fields = {keys: kind for keys, kind in schema.all_fields().items() if kind != schema.ANY}
    for keys in edgecore_fields.UNRELEASED:
        del fields[keys]
    for number, (keys, kind) in enumerate(fields.items()):
        wrong = True if kind[0] in "[{" or schema.fields_of(kind) else [1]
        edges[0].write(f"/root/fields/{number}", json.dumps(tree.put({"featureGates": {"None": True}}, keys, wrong)))
    loop = f"for n in $(seq 0 {len(fields) - 1}); do edgecore --config /root/fields/$n 2>&1 | tail -1 || true; done"
    output_lines = [line for line in edges[0].type(loop).splitlines() if re.match(r"[A-Z]\d{4} ", line)]
    types = {"int64": r"int|int64|v1alpha2\.MqttMode", "float": "float64", "duration": "string"}
    types |= {"uint32": r"v1\.VerbosityLevel", "string": r"string|\w+\.\w+"}
    problems = []
    for (keys, kind), line in zip(fields.items(), output_lines, strict=True):
        other = r"\S*\[\S+|v1\.\w+" if kind[0] in "[{" else r"\w+\.\w+" if schema.fields_of(kind) else kind
        # Since Go 1.27, the message does not name a field whose type decodes itself, such as a duration.
        if not re.search(rf"\b({keys[-1]}|Go value) of type ({types.get(kind, other)})$", line):
            problems.append((schema.show(keys), kind, line))
    assert not problems, "\n".join(map(str, problems))
