"""Every decision that lets a change go on, with its inputs. No input that is unknown may let it go on silently.

A row names a decision and one input. Its function makes the decision and returns what the operator is told, which is
nothing if the change just goes on. That must be so with the row's good input, and never with one that is missing,
empty, stale, refused or late. Where an input cannot have such a fault, the row says why. The rows for hooks, reboots,
backups, kubeadm and packages are in tests/support/decisions.
"""

import inspect
import re
import tempfile
from pathlib import Path
from unittest import mock

import anyio
import msgspec
import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, Health
from beehive.api.nodes.node import CONTROL_PLANE_LABEL, HOLD, READY_PODS, NodeCondition, NodeStatus
from beehive.api.objects.kind_specs import Reboot, TaskJobSpec
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.noderollout import APPROVAL_PREFIX, RELEASE_ANNOTATION, Stage
from beehive.api.objects.nodeupgradejob import (
    DisruptionBudget,
    LabelSelector,
    NodeUpgradeJobSpec,
    Prefetch,
    Verification,
    WaitCondition,
)
from beehive.config import Duration
from beehive.errors import BeehiveError, UnavailableError
from beehive.messages.fleet import Session
from beehive.messages.tasks import FEATURES
from modules import upgrader
from modules.clients.images.cosign.signatures import Signers, check_signed
from modules.clients.images.request import Evidence, Signature
from modules.clients.linux import resources
from modules.rollout.plan.model import CheckResult
from modules.taskmanager.cloud.features.drain.rules import check_access
from modules.taskmanager.cloud.features.verification.rules import Observation
from modules.taskmanager.cloud.features.wait_for.rules import WorkloadAnswer
from modules.taskmanager.cloud.plan import gates
from modules.taskmanager.cloud.rules.model import PlanContext
from modules.taskmanager.cloud.rules.result import OK, Failed, Pending
from modules.upgrader.agent.health import HealthMonitor
from modules.upgrader.agent.steps import StepRunner
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.kind import Step
from modules.upgrader.attempt.verify import baseline
from modules.upgrader.config import Hooks, Limits, Probe, Probing
from modules.upgrader.host.health import checks
from modules.upgrader.host.services.service import Status
from modules.upgrader.host.system import reboots
from tests.support.decisions import attempts, kubeadm, packages
from tests.support.decisions.table import LOCAL, row, with_directory
from tests.support.fakes.edge_host import SCRIPT, EdgeHost, program
from tests.support.fakes.jobs import (
    AGENT,
    NEW,
    OLD,
    OLD_AGENT,
    START,
    a_job,
    a_node,
    an_entry,
    fleet,
    success,
    with_status,
)
from tests.support.rollouts.hosts import BROKER
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.health import CHANGING, CRASHED, WELL, inventory
from tests.support.samples.noderollouts import CANARY, REST
from tests.support.taskmanager.planning import settled, updates_of
from tests.support.upgrader.driver import run_step
from tests.support.upgrader.signatures import DIGEST, KEY, signature

# ---- The cloud: whether a node starts, and whether its success counts -----------------------------------------------


def node(text=None, name="a", version=OLD, annotations=None, **more):
    return a_node(name, version, annotations=(annotations or {}) | ({} if text is None else {INVENTORY: text}), **more)


def with_conditions(one, **statuses):
    conditions = tuple(NodeCondition(type=name, status=status) for name, status in statuses.items())
    return replace(one, status=replace(one.status, conditions=conditions))


def session(text="", agent=AGENT, **more):
    sessions = {"a": Session("a", 1, START - 3600, features=FEATURES, inventory=text)}
    return fleet("a", agent_versions={"a": agent}, sessions=sessions, **more)


NODE, ONLINE = node(inventory()), session()
UNREPORTED = replace(ONLINE, agent_versions={})


def start(a=NODE, b=None, online=ONLINE, spec=None, entry=None, others=(), annotations=None, **updates):
    """Run all gates for node a."""
    job, entry = a_job("a", **spec) if isinstance(spec, dict) else a_job("a"), an_entry("a", "Pending", **entry or {})
    job = replace(job, spec=spec) if isinstance(spec, NodeUpgradeJobSpec) else job
    job = replace(job, metadata=replace(job.metadata, annotations=annotations))
    job = with_status(job, replace(job.status, node_status=(entry, *others), failed=len(others)))
    context = PlanContext({one.metadata.name: one for one in (a, b) if one}, online, updates_of(**updates), START)
    context.merged[job.metadata.uid] = job.status.node_status
    return getattr(gates.evaluate(gates.for_kind(kind_of(job.spec)), job, entry, context), "reason", "")


def start_failing(other):
    """Run all gates for node a, which fails a probe. Node b has the other health."""
    texts = {"a": inventory(Health(state="Unhealthy", failed_at=int(START) - 60)), "b": inventory(other)}
    sessions = {name: Session(name, 1, START - 3600, features=FEATURES, inventory=text) for name, text in texts.items()}
    return start(node(texts["a"]), node(texts["b"], "b"), fleet("a", "b", sessions=sessions))


def start_beside(phase):
    """Plan a job beside an older one. The older one's last write, in which node a has this phase, got no response."""
    older = a_job("a", name="older", created=START - 1)
    older = with_status(older, replace(older.status, phase="InProgress", node_status=(an_entry("a", "Skipped"),)))
    unanswered = {"uid-older": (replace(older.status, node_status=(an_entry("a", phase),)),)}
    status = settled(a_job("a"), older, nodes={"a": NODE}, unanswered=unanswered, postponed={"uid-older"}).status
    return "" if status.in_progress else status.waiting


def begin(spec, drain_access):
    """Plan a new job that needs something before any node starts."""
    job = replace(a_job(), spec=msgspec.convert({"version": NEW, "nodeNames": ["a"], **spec}, NodeUpgradeJobSpec))
    prechecks = {"uid-north": [check_access(job, {"a": NODE}, lambda: drain_access)]}
    status = settled(job, nodes={"a": NODE}, prechecks=prechecks).status
    return "" if status.in_progress else status.waiting or status.reason or "the job has not begun"


def verify(a, online=ONLINE, seen=None, report=None, **settings):
    """Have node a report success, and let 100 s pass."""
    job = settled(a_job("a", verify=Verification(**settings)), nodes={"a": node()})
    given = {"nodes": {"a": a} if a else {}, "online": online, "observations": {"uid-north": {"a": seen or LEASED}}}
    status = settled(settled(job, node_reports={"a": report or success()}, **given), at=100, **given).status
    return status.node_status[0].reason or ("" if status.successful else status.waiting)


def soak(stage=None, then=lambda sim: None):
    """Let a canary's soak run out after `then` has happened in it."""
    sim = RolloutSimulation(1)
    sim.add_node("a", canary="true")
    sim.apply(stages=[{**CANARY, "soakSeconds": 60, **(stage or {})}, REST])
    sim.run()
    then(sim)
    sim.run(100)
    return sim.status.stages[0].not_observed if sim.versions()[NEW] == 2 else sim.status.waiting


def answers(age=0, **result):
    return {"then": lambda sim: setattr(sim, "prometheus", lambda _: CheckResult(sim.now - age, **result))}


def approves(value):
    def approve(sim):
        sim.annotate(
            {"metadata": {"annotations": {f"{APPROVAL_PREFIX}canary": value.format(sim.status.revision_hash)}}}
        )

    return {"then": approve}


def loses_agent(text):
    return {"then": lambda sim: (sim.online.remove("a"), sim.set_annotation("a", INVENTORY, text))}


def has_health(**health):
    return {"then": lambda sim: setattr(sim.hosts["a"].program(), "health", health)}


def has_ready(**statuses):
    return {"then": lambda sim: sim.nodes.update(a=with_conditions(sim.nodes["a"], **statuses))}


# ---- The host: whether it begins a change, and whether a target is healthy ------------------------------------------


def on_host(decide, command="exit 0", new=None, images=None, manager=None, **spec):
    """Make a decision on a host with a running service and one command probe."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        probe = Probe(command=("sh", "-c", command), timeout=Duration(0.1 if "sleep" in command else 60))
        probing = Probing(timeout=Duration(0), failure_threshold=1)
        edge = EdgeHost(Path(directory, "host"), target=replace(SCRIPT, probes=(probe,)), probing=probing)
        edge.offer(program(NEW) if new is None else new)
        edge.start()
        hosts = Hosts(replace(edge.config, images=replace(edge.config.images, **images or {})))
        if manager:
            hosts.get().services.status = mock.Mock(**manager)
        try:
            return decide(hosts, **spec)
        except BeehiveError as error:
            return str(error)
        finally:
            edge.end()


def check(hosts, **spec):
    """Run the Check step, and then keadm's probes before the stop."""
    ended = anyio.run(StepRunner(Step(hosts.get(), run_step("Check", **spec), lambda _: None)).run)
    return ended.reason if ended.code else ", ".join(baseline(hosts.get(), wait=True)[1])


def observe(hosts):
    return HealthMonitor(hosts, lambda: 0.0).observe()["edgecore"].reason


SIGNED = signature(DIGEST)


@with_directory
def trust(_root, signatures=(SIGNED,)):
    check_signed(Evidence(signatures=signatures), DIGEST, [Signers("a setting", (KEY.public_key(),))])


def measure(items=("mem",), text="MemTotal: 9 kB\nMemAvailable: 8 kB", error=None):
    with mock.patch("modules.clients.linux.resources.read_text", return_value=text, side_effect=error):
        try:
            return getattr(checks.check_usage(items, {}, Limits()), "reason", "")
        except UnavailableError as failure:
            return failure.reason


def find_room(free=9, error=None):
    with mock.patch("os.statvfs", return_value=mock.Mock(f_bavail=free, f_frsize=1), side_effect=error):
        try:
            space = checks.DiskSpace(path="/", free=resources.disk_free(Path("/")), needs={"image": 1})
        except UnavailableError as failure:
            return failure.reason
    return getattr(checks.check_disk_space([space]), "reason", "")


# ---- The table ------------------------------------------------------------------------------------------------------

WATCHED = "it is a part of a watched object, and a leader that loses the API server loses its Lease"
STORED = "it is in the job or the rollout, whose status is written only if the object is current"
LEASED = Observation(has_lease=True)
KUBELET = inventory(kubernetes=True, shown_by_node=True)
KUBEADM = inventory(kubernetes=True, runs_kubeadm=True, control_plane=True)
SERVER = {"labels": {CONTROL_PLANE_LABEL: ""}}
UPGRADED = node(inventory(version=NEW), version=NEW)
WINDOW = {"version": NEW, "windows": [{"start": "00:00", "end": "24:00", "timeZoneLabel": "zone"}]}
ABSENT = {"Ready": "True", AGENT_CONNECTED: "False"}
UNANSWERED = {"manager": {"side_effect": UnavailableError("systemctl show timed out")}}
DENIED = {"manager": {"side_effect": UnavailableError("systemctl show failed: Access denied")}}

ROWS = [
    row(
        "not_in_another_job", "another job's status", start_beside, {"phase": "Skipped"},
        "a write is either stored, refused or unanswered", late={"phase": "InProgress"},
    ),
    row(
        "not_wanted_by_older_job", "another job's status", start_beside, {"phase": "Skipped"},
        "a write is either stored, refused or unanswered", late={"phase": "Pending"},
    ),
    row(
        "not_backing_off", "the host's word that it is free", start, {"entry": {"reason_code": "Busy"}, "free": {"a"}},
        "the host checks again", missing={"free": ()}, late={"entry": {"reason_code": "Cancelling"}},
        refused={"entry": {"reason_code": "Deferred", "reason": "a hook"}},
    ),
    row(
        "still_selected", "the Node's labels", start,
        {"a": node(labels={"x": "y"}), "spec": {"label_selector": LabelSelector(match_labels={"x": "y"})}}, WATCHED,
        missing={"a": node()}, empty={"a": node(labels={"x": ""})},
    ),
    row("eligible", "the Node", start, {}, WATCHED, missing={"a": None}, empty={"a": node(edge=False)}),
    row(
        "not_held", "the hold", start, {}, f"a missing one is none, and {WATCHED}",
        empty={"a": node(annotations={HOLD: ""})},
    ),
    row(
        "no_probe_outage", "an unchanged host's health", start_failing, {"other": replace(WELL, asked_at=START)},
        "a host without a known health is not compared, and this one's own probes then decide",
        late={"other": WELL}, stale={"other": replace(WELL, asked_at=START - 600)},
    ),
    row(
        "in_window", "the Node's time zone", start,
        {"a": node(labels={"zone": "UTC"}), "spec": msgspec.convert(WINDOW, NodeUpgradeJobSpec)}, WATCHED,
        missing={"a": node()}, empty={"a": node(labels={"zone": ""})}, refused={"a": node(labels={"zone": "Mars"})},
    ),
    row(
        "control_plane_in_order", "the inventory of a default target", start,
        {"a": node(KUBEADM, **SERVER), "online": session(KUBEADM)},
        missing={"a": node(**SERVER)}, empty={"a": node("", **SERVER)}, stale={"a": node(inventory(), **SERVER)},
        refused={"a": node("{", **SERVER)}, late={"a": node(**SERVER), "online": UNREPORTED},
    ),
    row(
        "reachable", "the session", start, {}, "a session has no content",
        missing={"online": fleet()}, stale={"online": fleet(lost={"a": START})},
        refused={"online": fleet(refused={"a": START})}, late={"online": fleet(open_since=0.0)},
    ),
    row(
        "reachable", "the Ready condition", start, {}, WATCHED, missing={"a": with_conditions(NODE)},
        empty={"a": with_conditions(NODE, Ready="")}, stale={"a": with_conditions(NODE, Ready="Unknown")},
    ),
    row(
        "one_host", "which host has the identity", start, {}, "the hub holds a start back while it finds out",
        refused={"online": session(duplicates=frozenset("a"))},
    ),
    row(
        "agent_understands", "the agent's version", start, {}, missing={"online": session(agent=None)},
        empty={"online": session(agent="")}, stale={"online": session(agent=OLD_AGENT)},
        refused={"online": session(agent="unknown")}, late={"online": UNREPORTED},
    ),
    row(
        "agent_understands", "the inventory", start, {"spec": {"target": BROKER}},
        missing={"online": session(agent=None)}, empty={"a": node("{}")}, stale={"online": session(agent=OLD_AGENT)},
        refused={"a": node("{")}, late={"a": node()},
    ),
    row(
        "has_logins", "the pull Secrets", start, {}, "the informer refuses a Secret that is missing or empty",
        refused={"missing_logins": {"uid-north": Failed("forbidden")}},
        late={"missing_logins": {"uid-north": Pending()}},
    ),
    row(
        "may_reboot", "the host's consent", start, {"spec": TaskJobSpec(work=Reboot())}, "the host checks again",
        missing={"a": node()}, empty={"a": node("{}")}, refused={"a": node("{")},
    ),
    row(
        "not_withdrawn", "the inventory", start, {"annotations": {RELEASE_ANNOTATION: '{"id":"r"}'}},
        missing={"a": node(), "online": session(inventory(withdrawn=NEW))},
        empty={"a": node("{}"), "online": session(inventory(withdrawn=NEW))},
        stale={"online": session(inventory(withdrawn=NEW))},
        refused={"a": node("{"), "online": session(inventory(withdrawn=NEW))},
        late={"a": node(creation_timestamp="2999-01-01T00:00:00Z")},
    ),
    row(
        "has_passed_via", "the host's version", start,
        {"annotations": {RELEASE_ANNOTATION: f'{{"minimum":"{OLD}"}}'}, "online": session(inventory())},
        "the host checks again", empty={"online": session(inventory(version=""))},
        stale={"online": session(inventory(version="v1.0.0"))}, late={"online": UNREPORTED},
    ),
    row(
        "keeps_version_skew", "the API server's version", start, {"a": node(KUBELET), "api_server_version": NEW},
        "a late answer is a missing one", missing={"api_server_version": None}, empty={"api_server_version": ""},
        stale={"api_server_version": OLD}, refused={"api_server_version": "unknown"},
    ),
    row(
        "keeps_version_skew", "the Node's version", start, {"a": node(KUBELET), "api_server_version": NEW}, WATCHED,
        missing={"a": node(), "online": session(KUBELET)},
        empty={"a": node(inventory(version="", kubernetes=True), version="")},
        refused={"a": node(inventory(version="v1.20.0", kubernetes=True), version="unknown")},
    ),
    row(
        "prefetched", "the host's result", start, {"spec": {"prefetch": Prefetch()}, "entry": {"prefetch": "Done"}},
        "the host's check downloads what it lacks", missing={"entry": {}}, empty={"entry": {"prefetch": ""}},
    ),
    row(
        "workloads_ready", "the answer for waitFor", lambda answer: start(
            spec={"wait_for": (WaitCondition(name="a", query="a"),)},
            workload_answers={"uid-north": answer} if answer else {},
        ),
        {"answer": WorkloadAnswer(START, START)}, missing={"answer": None},
        empty={"answer": WorkloadAnswer(START, START, by_node={})}, stale={"answer": WorkloadAnswer(1, START - 60)},
        refused={"answer": WorkloadAnswer(START, START, "unknown")}, late={"answer": WorkloadAnswer(0, START)},
    ),
    row(
        "within_disruption_budget", "a neighbour's health", start,
        {"b": node(inventory(), "b"), "spec": {"disruption_budget": DisruptionBudget()}},
        missing={"b": with_conditions(node(inventory(), "b"), **ABSENT)}, empty={"b": node(inventory(Health()), "b")},
        stale={"others": (an_entry("b", "Failure", reason_code="RollbackFailed"),)},
        refused={"b": node(inventory(Health(state="Odd")), "b")}, late={"b": node(inventory(CHANGING), "b")},
    ),
    row(
        "within_disruption_budget", "a neighbour's Ready condition", start,
        {"b": node(name="b"), "spec": {"disruption_budget": DisruptionBudget()}}, WATCHED,
        missing={"b": with_conditions(node(name="b"))}, empty={"b": with_conditions(node(name="b"), Ready="")},
        stale={"b": with_conditions(node(name="b"), Ready="Unknown")},
    ),
    row(
        "drain", "the right to evict", begin, {"spec": {"drain": {}}, "drain_access": OK},
        "each eviction is authorised again", late={"drain_access": Pending()}, refused={"drain_access": Failed("no")},
    ),
    row(
        "verify.node", "the Node", verify, {"a": node(version=NEW), "node": "Required"},
        missing={"a": None}, empty={"a": replace(UPGRADED, status=NodeStatus())}, stale={"a": node()},
        refused={"a": node(), "node": "Auto", "seen": Observation(error="forbidden", forbidden=True)},
        late={"a": node(), "node": "Auto", "seen": Observation()},
    ),
    row(
        "verify.node", "the host's report", verify, {"a": node(version=NEW)}, "without a report, the node times out",
        empty={"report": success(to_version="")}, stale={"report": success(attempt=0)},
        refused={"report": success(code="Odd")},
    ),
    row(
        "verify.pods", "the Pods", verify,
        {
            "a": node(version=NEW, annotations={READY_PODS: "a/b"}), "pods": True, "min_ready_seconds": 60,
            "seen": Observation(unready_pods=(), pods_listed_at=START + 99),
        },
        "Pods that were deleted do not count", missing={"seen": LEASED}, stale={"seen": Observation(unready_pods=())},
        refused={"seen": Observation(error="forbidden", forbidden=True)}, late={"seen": Observation(error="timed out")},
    ),
    row(
        "verify.min_ready_seconds verify.timeout_seconds", "the target's health", verify,
        {"a": UPGRADED, "online": session(inventory(replace(WELL, asked_at=START + 99))), "min_ready_seconds": 60},
        missing={"online": fleet()}, empty={"online": session(inventory(Health(asked_at=START + 99)))},
        stale={"online": session(inventory(replace(WELL, asked_at=START + 1)))},
        refused={"online": session(inventory(CRASHED))}, late={"online": session()},
    ),
    row(
        "stage.selector stage.size", "the stage's scope", soak, {}, STORED,
        missing={"stage": {"selector": None}}, empty={"stage": {"selector": {"matchLabels": {}}}},
        stale={"stage": {"selector": {"matchLabels": {"gone": "true"}}}}, refused={"stage": {"size": 0}},
    ),
    row(
        "stage.soak_seconds", "the target's health", soak, {},
        missing={"then": lambda sim: sim.online.remove("a")}, empty=has_health(),
        stale={"then": lambda sim: sim.silent.add("a")}, refused=has_health(state="Odd"),
        late=has_health(reason="it is starting or stopping"),
    ),
    row(
        "stage.soak_seconds", "the inventory of a lost agent", soak, {}, WATCHED,
        missing=loses_agent(None), empty=loses_agent(""), refused=loses_agent("{"),
        stale=loses_agent(inventory(name="edgecore")),
    ),
    row(
        "stage.soak_seconds", "the Node", soak, {}, WATCHED,
        missing={"then": lambda sim: sim.nodes.pop("a")}, empty=has_ready(), stale=has_ready(Ready="Unknown"),
    ),
    row(
        "stage.checks", "Prometheus' answer", soak, {"stage": {"checks": [{"name": "errors", "query": "x"}]}},
        "an empty result is how a check passes, and `rollout plan` warns of a metric that does not exist",
        missing={"then": lambda sim: setattr(sim, "prometheus", lambda _: None)}, stale=answers(3600),
        refused=answers(error="HTTP 403"), late=answers(error="timed out"),
    ),
    row(
        "stage.approval", "the approval", soak, {"stage": {"approval": "Manual"}} | approves("{}"), STORED,
        missing={"then": lambda _: None}, empty=approves(""), stale=approves("0123456789"), refused=approves("true"),
    ),
    row(
        "probes", "a command", on_host, {"decide": check}, LOCAL,
        missing={"command": "/absent"}, refused={"command": "/dev/null"}, late={"command": "sleep 60"},
    ),
    row("probes", "the service's status", on_host, {"decide": check}, LOCAL, refused=DENIED, late=UNANSWERED),
    row(
        "check_version", "the image's program", on_host, {"decide": check}, "a late download is retried, and says so",
        missing={"version": "v9.9.9"}, empty={"new": b""}, stale={"new": program(OLD)},
        refused={"new": b"#!/bin/sh\nexit 1"},
    ),
    row(
        "policy", "the allowed images and the digest", on_host, {"decide": check}, LOCAL,
        missing={"images": {"require_digest": True}}, empty={"images": {"allow": ()}},
        stale={"digests": dict.fromkeys(("amd64", "arm64"), f"sha256:{'0' * 64}")},
        refused={"digests": {"s390x": f"sha256:{'0' * 64}"}},
    ),
    row(
        "signatures", "the key", on_host, {"decide": check}, LOCAL,
        missing={"images": {"signatures": {"**": ("/absent",)}}}, refused={"images": {"signatures": {"**": ("/",)}}},
        empty={"images": {"signatures": {"**": ("/dev/null",)}}},
    ),
    row("check_tool", "the provider", on_host, {"decide": check}, LOCAL, missing={"upgrade_tool": "mine"}),
    row(
        "check_usage check_items check_load", "the measurement", measure, {}, LOCAL,
        missing={"items": ("gpu",)}, empty={"text": ""}, refused={"error": PermissionError()},
    ),
    row("check_disk_space", "the free space", find_room, {}, LOCAL, empty={"free": 0}, refused={"error": OSError()}),
    row(
        "health", "the service's status", on_host, {"decide": observe}, LOCAL,
        missing={"manager": {"return_value": Status()}}, empty={"manager": {"return_value": Status(active=True)}},
        refused=DENIED, late=UNANSWERED,
    ),
    row(
        "signatures.check_signed", "the image's signature", trust, {}, "a late download is retried, and says so",
        missing={"signatures": ()}, empty={"signatures": (Signature("simple", b"", b""),)},
        stale={"signatures": (signature(f"sha256:{'b' * 64}"),)},
        refused={"signatures": (replace(SIGNED, value=b"forged"),)},
    ),
    *attempts.ROWS, *kubeadm.ROWS, *packages.ROWS,
]  # fmt: skip
CASES = [
    pytest.param(decide, fault, given, id=f"{decisions[0]}: {source}: {fault}")
    for decisions, source, decide, cases in ROWS
    for fault, given in cases.items()
]


@pytest.mark.parametrize(("decide", "fault", "given"), CASES)
def test_only_a_known_input_lets_a_change_go_on_silently(decide, fault, given):
    verdict = decide(**given)
    assert bool(verdict) == (fault != "good"), verdict
    assert "internal error" not in verdict


def test_damaged_manifest_is_named_and_not_taken_for_a_worker():
    assert kubeadm.API_SERVER in kubeadm.check_control_plane(files={kubeadm.API_SERVER: ""})


GATE = re.compile(r"^ *(?:async )?def _?((?:check|verify|refuse|require)(?:_\w+)?)\(", re.MULTILINE)
FILES_WITH_GATES = (
    "attempt/hooks.py", "host/backups/backup.py", "host/system/package_locks.py", "host/system/reboots.py",
    "host/backups/restorable.py",
    "kinds/kubeadm/*.py", "kinds/packages/*.py", "kinds/reboot/*.py", "../clients/images/cosign/signatures.py",
)  # fmt: skip


def gates_in(pattern):
    """Name each function that checks something, after its file or its kind."""
    paths = list(Path(upgrader.__file__).parent.glob(pattern))
    assert paths, pattern
    owner = Path(pattern.removesuffix("/*.py")).stem
    return {f"{owner}.{name}" for path in paths for name in GATE.findall(path.read_text())}


def test_every_gate_has_a_row():
    """The gates for etcd have their own tests, against real members."""
    wanted = {gate.__name__ for gate in gates.GATES if not gate.__module__.endswith(".etcd.rules")}
    wanted |= {f"stage.{name}" for name in Stage.__struct_fields__ if name != "name"}
    wanted |= {f"verify.{name}" for name in Verification.__struct_fields__}
    wanted |= {name for name, _ in inspect.getmembers(checks, inspect.isfunction) if name.startswith("check_")}
    wanted |= {name for pattern in FILES_WITH_GATES for name in gates_in(pattern)}
    wanted |= {f"hooks.{name}" for name in Hooks.__struct_fields__}
    public = re.findall(r"^def ([a-z]\w*)", inspect.getsource(reboots), re.MULTILINE)
    wanted |= {f"reboots.{name}" for name in public if name != "max_wait"}
    assert wanted - {name for decisions, *_ in ROWS for name in decisions} == set()
