"""Devices, their readings and the node's other objects come through each way back from a real EdgeCore.

The two versions use different libraries for their database, and name two columns of `meta_v2` differently.
"""

import contextlib
import itertools
import json
import sqlite3
import sys

import pytest
import yaml

from tests.support.cluster import kubeedge, mapper
from tests.support.cluster.kubeedge import NEW, OLD, BeehiveCloud, CloudCore
from tests.support.cluster.network import GATEWAY
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(2400)
NODE = "edge-7"
FILE = "/etc/kubeedge/config/edgecore.yaml"
DATABASE = "/var/lib/kubeedge/edgecore.db"
SETTINGS = (
    "upgrader: {targets: {edgecore: {soak: 3s, hooks: {afterStart: [{run: [/usr/sbin/verdict], timeout: 10m}]}}}}"
)
VERDICT = """#!/bin/sh
test -e /root/undecided || exit 0
touch /root/started
while test -e /root/undecided; do sleep 1; done
exit 1
"""
"""Lets a new version run for as long as a file exists, and then fails it."""
DEVICES = "devices.kubeedge.io/v1beta1"
RULES = "rules.kubeedge.io/v1"


class Site:
    """A host with Devices, and what it has acknowledged."""

    def __init__(self, cluster, edge, beehive):
        self.cluster, self.edge, self.beehive = cluster, edge, beehive
        self.readings = {}
        """For each Device that exists, the numbers that EdgeCore has acknowledged."""
        self.deleted = []
        self._numbers = itertools.count(1)

    def ask(self, topic, **request):
        done = self.edge.namespace.run(
            sys.executable, "-I", mapper.__file__, f"$hw/events/{topic}", json.dumps(request)
        )
        return json.loads(done.stdout) if done.returncode == 0 else {"code": done.stderr}

    def members(self):
        return {device["name"] for device in self.ask(f"node/{NODE}/membership/get").get("devices") or ()}

    def send_reading(self, device):
        """Send the next number as a property of its own, and return the code of a refusal."""
        number = str(next(self._numbers))
        twin = {f"reading-{number}": {"actual": {"value": number}, "metadata": {"type": "string"}}}
        refusal = self.ask(f"device/default/{device}/twin/update", event_id=number, twin=twin).get("code")
        if not refusal:
            self.readings[device].add(number)
        return refusal

    def stored_readings(self, device):
        twins = self.ask(f"device/default/{device}/twin/get").get("twin") or {}
        return {twin["actual"]["value"] for twin in twins.values()}

    def rows(self, query):
        uri = f"{self.edge.machine.path(DATABASE).as_uri()}?mode=ro"
        with contextlib.closing(sqlite3.connect(uri, uri=True, timeout=30)) as database:
            return {value for (value,) in database.execute(query)}

    def has_the_new_schema(self):
        return "resource_version" in self.rows("SELECT name FROM pragma_table_info('meta_v2')")

    def routes(self):
        """Return the last parts of the topics and the URLs that EdgeCore forwards to the cloud."""
        queries = ("SELECT topic FROM sub_topics", "SELECT url FROM target_urls")
        return [{route.rpartition("/")[2] for route in self.rows(query)} for query in queries]

    def apply(self, group, kind, name, **spec):
        self.cluster.api.apply({"apiVersion": group, "kind": kind, "metadata": {"name": name}, "spec": spec})

    def add(self, name):
        """Add a Device, and a Rule for each bus."""
        protocol = {"protocolName": "mqtt"}
        self.apply(DEVICES, "Device", name, nodeName=NODE, deviceModelRef={"name": "sensor"}, protocol=protocol)
        target = {"target": "rest", "targetResource": {"resource": f"http://{GATEWAY}/unused"}}
        for bus, field in (("eventbus", "topic"), ("servicebus", "target_url")):
            source = {field: name, "node_name": NODE}
            self.apply(RULES, "Rule", f"{bus}-{name}", source=bus, sourceResource=source, **target)
        self.readings[name] = set()
        self._wait_for_edgecore()

    def delete(self, name):
        self.cluster.api.kubectl("delete", f"device/{name}", f"rule/eventbus-{name}", f"rule/servicebus-{name}")
        del self.readings[name]
        self.deleted.append(name)
        self._wait_for_edgecore()

    def _wait_for_edgecore(self):
        try:
            wait_until(
                lambda: [self.members(), *self.routes()] == [set(self.readings)] * 3, "EdgeCore follows", 90, pause=1
            )
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.members()}, {self.routes()}") from None

    def work(self, name):
        """Replace the newest Device with one of this name, add a Pod, and send readings of every Device."""
        outgoing = list(self.readings)[-1]
        self.add(name)
        self.delete(outgoing)
        self.cluster.run_pod(name, NODE)
        for device in [*self.readings] * 3:
            assert self.send_reading(device) is None

    def require_everything(self):
        self.cluster.wait_for_node(NODE, OLD)
        wait_until(self.members, "EdgeCore's broker answers", 120, pause=1)
        pods = {pod["metadata"]["name"] for pod in self.cluster.api.get("pods")["items"]}
        running = json.loads(self.edge.type("busybox wget -qO- http://127.0.0.1:10350/pods"))["items"]
        # This is how the old version's MetaServer looks for a kind.
        cached = "SELECT name FROM meta_v2 WHERE groupversionresource LIKE '%Resource=pods' AND resourceversion > 0"

        assert self.members() == set(self.readings)
        assert {device: self.stored_readings(device) for device in self.readings} == self.readings
        assert [self.send_reading(device) for device in self.readings] == [None] * len(self.readings)
        assert [self.send_reading(device) for device in self.deleted] == [404] * len(self.deleted)
        assert {pod["metadata"]["name"] for pod in running} == pods
        assert self.rows(cached) == pods
        assert self.routes() == [set(self.readings)] * 2


@pytest.fixture(scope="module")
def site(cluster):
    edge = cluster.add_node(NODE)
    cloudcore = CloudCore(cluster, with_router=True)
    for version in (OLD, NEW):
        kubeedge.publish(cluster, version)
    cloudcore.join(edge, OLD)
    cluster.wait_for_node(NODE, OLD)
    settings = yaml.safe_load(edge.machine.path(FILE).read_text())
    settings["modules"]["eventBus"]["mqttMode"] = 0  # EdgeCore's own broker
    settings["modules"]["serviceBus"]["enable"] = True
    edge.write(FILE, yaml.safe_dump(settings))
    edge.type("systemctl restart edgecore")
    edge.write("/usr/sbin/verdict", VERDICT).chmod(0o755)
    edge.write("/etc/beehive/edge.yaml.d/test.yaml", SETTINGS)
    beehive = BeehiveCloud(cluster)
    beehive.install_agent(edge)
    made = Site(cluster, edge, beehive)
    cluster.run_pod("lasting", NODE)
    made.apply(DEVICES, "DeviceModel", "sensor")
    for kind in ("eventbus", "servicebus", "rest"):
        made.apply(RULES, "RuleEndpoint", kind, ruleEndpointType=kind, properties={"service_port": "6666"})
    for name in ("lasting", "first"):
        made.add(name)
        assert made.send_reading(name) is None
    return made


def remarks_of(entry):
    return {remark["code"] for remark in entry.get("remarks", ())}


def test_automatic_rollback_keeps_everything(cluster, site):
    site.edge.type("touch /root/undecided")
    cluster.create_job("bad", version=NEW, nodeNames=[NODE])
    wait_until(site.edge.machine.path("/root/started").exists, "the new version runs", 600, pause=1)
    site.work("automatic")

    site.edge.type("rm /root/undecided")
    cluster.wait_for_job("bad", "Failure")

    entry = cluster.entries("bad")[NODE]
    assert entry["reasonCode"] == "RolledBack"
    assert not site.has_the_new_schema()
    site.require_everything()
    assert not remarks_of(entry) & {"PodsRewound", "TwinsRewound"}


@pytest.mark.parametrize(("name", "options"), [("restoring", ("--restore-data",)), ("default", ())])
def test_requested_rollback_keeps_everything(cluster, site, name, options):
    cluster.create_job(name, version=NEW, nodeNames=[NODE])
    cluster.wait_for_job(name, "Completed")
    site.work(name)

    site.beehive.run("job", "rollback", name, "--name", f"{name}-back", "--yes", *options)
    cluster.wait_for_job(f"{name}-back", "Completed")

    assert site.has_the_new_schema() == (not options)
    site.require_everything()
    assert not remarks_of(cluster.entries(f"{name}-back")[NODE]) & {"PodsRewound", "TwinsRewound"}
