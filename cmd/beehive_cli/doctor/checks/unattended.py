"""Checks what keeps working without an operator: all unfinished work, followed releases and the notifier's URLs."""

import base64
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath

import msgspec

from beehive.api.nodes.inventory import target_of
from beehive.api.nodes.node import Node
from beehive.api.objects import config_rollouts
from beehive.api.objects import noderebootpolicy as api
from beehive.api.objects.kinds import KINDS, UPGRADES, JobKind, decode_job, reference
from beehive.api.objects.meta import condition
from beehive.api.objects.noderebootpolicy import NodeRebootPolicy
from beehive.api.objects.noderollout import SOURCE_AVAILABLE, NodeRollout
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.errors import RejectedError
from beehive.text import some
from beehive_cli.display.attention import sentence
from beehive_cli.display.formatting import format_duration
from beehive_cli.doctor.checks.cluster import Cluster, Object, at, helm_list
from beehive_cli.doctor.checks.fleet import ROLLOUTS
from beehive_cli.doctor.checks.installation import NODES
from beehive_cli.doctor.findings import Check, Finding
from beehive_cli.status.cluster_state import read_records
from beehive_cli.status.render import describe_kind
from modules.notifier import receivers, record
from modules.notifier.urls import explain_unknown, find_risk, receiver_id, urls_in
from modules.rollout.plan.follow.offers import image_of, registry_of
from modules.rules.attention import Objects, Topic, find_problems, groups
from modules.rules.attention.jobs import has_ended, owner_uid
from modules.rules.attention.model import Unreadable, changed_at
from modules.rules.selection import selected

_UNSEEN = 60.0
"""Seconds after which a job without a status shows that the installation does not work."""


async def work(cluster: Cluster, check: Check) -> list[Finding]:
    """Warn of everything that needs a person, and of what somebody has suspended. etcd has its own check."""
    objects = await _read_objects(cluster)
    findings = [
        check.unknown(f"this does not cover {describe_kind(kind)}: {why}") for kind, why in objects.unreadable.items()
    ]
    problems = find_problems(objects, cluster.now)
    for problem in map(groups.as_one, groups.group(problems)):
        own_check = Check("reboots") if problem.kind == api.KIND else check  # Scripts may know that name.
        findings.append(own_check.warning(sentence(problem, cluster.now), problem.command))
    restored = {problem.uid for problem in problems if problem.topic == Topic.RESTORED}
    findings += _list_idle(check, objects, restored, cluster.now)
    return check.or_ok(findings, "no job, rollout, reboot policy or host needs a person")


async def _read_objects(cluster: Cluster) -> Objects:
    """Use the lists that the other checks have read."""

    async def read[T](path: str, item: type[T]) -> Iterable[T] | Unreadable:
        try:
            return await cluster.items(path, item)
        except RejectedError as error:
            return Unreadable(str(error))

    async def read_jobs(kind: JobKind) -> Iterable[NodeUpgradeJob] | Unreadable:
        if kind is UPGRADES:
            return await read(kind.path, NodeUpgradeJob)
        listed = await read(kind.path, msgspec.Raw)
        return listed if isinstance(listed, Unreadable) else [decode_job(kind, raw) for raw in listed]

    of_settings = await read(config_rollouts.PATH, msgspec.Raw)
    records = await read_records(cluster.client, cluster.settings["informer"], "", cluster.now)
    return Objects.of(
        nodes=await read(NODES, Node),
        jobs={kind.name: await read_jobs(kind) for kind in KINDS.values()},
        rollouts=await read(ROLLOUTS, NodeRollout),
        config_rollouts=of_settings
        if isinstance(of_settings, Unreadable)
        else map(config_rollouts.decode, of_settings),
        policies=await read(api.PATH, NodeRebootPolicy),
        etcd=None,
        strays=records.strays,
        led_at=records.led_at,
    )


def _list_idle(check: Check, objects: Objects, restored: set[str], now: float) -> Iterator[Finding]:
    """Yield the work that no controller has seen, and the suspensions, which are easily forgotten."""
    for job in objects.jobs:
        name = reference(job)
        age = now - changed_at(job)
        if has_ended(job) or job.metadata.uid in restored:
            continue
        if not job.status.phase and age > _UNSEEN:
            yield check.error(
                f"job {name} has had no status for {format_duration(age)}", f"beehive job describe {name}"
            )
        elif job.spec.suspend and not owner_uid(job):
            yield check.warning(f"job {name} is suspended", f"beehive job resume {name}")
    for rollout in objects.rollouts:
        name = rollout.metadata.name
        if rollout.spec.suspend and rollout.metadata.uid not in restored:
            yield check.warning(f"rollout {name} is suspended", f"beehive rollout resume {name}")
    for name in (policy.metadata.name for policy in objects.policies if policy.spec.suspend):
        yield check.warning(f"reboot policy {name} is suspended", f"beehive reboot-policy resume {name}")


async def releases(cluster: Cluster, check: Check) -> list[Finding]:
    """Warn of each rollout that follows releases, and cannot take the next one."""
    rollouts = [rollout for rollout in await cluster.items(ROLLOUTS, NodeRollout) if rollout.spec.follow]
    if not rollouts:
        return []
    findings = (_check_registry(cluster, check, rollout) or _check_source(check, rollout) for rollout in rollouts)
    return check.or_ok(filter(None, findings), "no rollout reports a problem with the source that it follows")


async def coverage(cluster: Cluster, check: Check) -> list[Finding]:
    """Name the Kubernetes nodes that no rollout upgrades although one upgrades others, such as an etcd-only server."""
    specs = [rollout.spec.job_spec() for rollout in await cluster.items(ROLLOUTS, NodeRollout)]
    nodes = {node.metadata.name: node for node in await cluster.items(NODES, Node)} if specs else {}
    uncovered = find_uncovered(specs, nodes)
    text = f"rollouts upgrade Kubernetes on other nodes, but not on {some(uncovered)}"
    return [check.warning(text, f"beehive node describe {uncovered[0]}")] if uncovered else []


def find_uncovered(specs: list[NodeUpgradeJobSpec], nodes: dict[str, Node]) -> list[str]:
    covered = set()
    for spec in specs:
        targets = {name: target_of(nodes[name], spec.target) for name in selected(spec, nodes)}
        covered |= {name for name, target in targets.items() if target and target.kubernetes}
    others = (name for name in sorted(nodes) if name not in covered)
    return [name for name in others if covered and "-kubeedge-" not in nodes[name].status.node_info.kubelet_version]


def _check_registry(cluster: Cluster, check: Check, rollout: NodeRollout) -> Finding | None:
    """Warn if the cloud has nowhere to look for the image of a release.

    The status of a rollout that follows a channel shows that only once a release is offered, which may take months.
    """
    digests = cluster.known_settings("digests")
    host = registry_of(image_of(rollout, rollout.spec.template.version))
    has_layout = digests.layout or cluster.known_settings("cloudhub").mirror.layout
    if has_layout or digests.allows(host):
        return None
    text = f"rollout {rollout.metadata.name} cannot take a release, because the cloud may not ask {host} for its image"
    return check.warning(text, cluster.helm(helm_list("config.digests.hosts", (*digests.hosts, host))))


def _check_source(check: Check, rollout: NodeRollout) -> Finding | None:
    """Warn if the rollout's last lookup has failed. Somebody who checks a new rollout should not wait for an hour."""
    name = rollout.metadata.name
    source = condition(rollout.status.conditions or (), SOURCE_AVAILABLE)
    if source is None:
        return check.unknown(f"the source of rollout {name} has not answered yet")
    if source.status == "True":
        return None
    return check.warning(f"rollout {name} cannot take a release: {source.message}", f"beehive rollout describe {name}")


async def notifier(cluster: Cluster, check: Check) -> list[Finding]:
    """Check that the file with the URLs is mounted, and that each is known and takes messages. Nothing is sent."""
    file = cluster.settings["notifier"].urls_file
    if not file:
        return []
    path = PurePosixPath(file)
    deployment = await cluster.workload("deployments", "beehive")
    volume = _find_volume(deployment, str(path.parent))
    if deployment and volume is None:
        return [check.warning(f"no Secret is mounted at {path.parent} for notifier.urlsFile", cluster.helm())]
    secret = at(volume, "secret", "secretName")
    if secret is None:
        return await _check_deliveries(cluster, check, file)
    edit = cluster.kubectl(f"edit secret {secret}")
    content = at(await cluster.get(cluster.path("secrets", secret)), "data", path.name)
    urls = urls_in(base64.b64decode(content or ""))
    if not urls:
        return [check.error(f"the Secret {secret} has no URL under the key {path.name}", edit)]
    config_map = await cluster.get(cluster.path("configmaps", record.CONFIG_MAP))
    records = record.decode(at(config_map, "data") or {})
    findings = []
    for number, url in enumerate(urls, 1):
        subject = f"URL {number} in the Secret {secret}"
        receiver = records.get(receiver_id(url))
        if not receivers.is_known(url):
            findings.append(check.error(f"{subject} {explain_unknown(url)}", edit))
        elif receiver and receiver.error:
            findings.append(check.warning(f"{subject} {receiver.error}", "beehive notify test --urls-file FILE"))
        if risk := find_risk(url):
            findings.append(check.warning(f"{subject} {risk}", edit))
    if config_map is None:
        text = f"the ConfigMap {record.CONFIG_MAP} is missing, so messages may repeat, and failures are not shown here"
        findings.append(check.warning(text, cluster.helm()))
    return check.or_ok(findings, f"Apprise knows all URLs in the Secret {secret}, and none has failed")


async def _check_deliveries(cluster: Cluster, check: Check, file: str) -> list[Finding]:
    """Judge by the notifier's own record, if the cloud runs outside the cluster or its URLs come from no Secret."""
    records = record.decode(at(await cluster.get(cluster.path("configmaps", record.CONFIG_MAP)), "data") or {})
    if not records:
        return [check.unknown(f"{file} cannot be read from here, and the notifier has recorded no receiver")]
    errors = (receiver.error for receiver in records.values() if receiver.error)
    findings = [check.warning(f"a URL in {file} {error}", "beehive notify test --urls-file FILE") for error in errors]
    return check.or_ok(findings, "the notifier has recorded no failure of its receivers")


def _find_volume(deployment: Object | None, directory: str) -> Object | None:
    """Return the volume that the Deployment mounts at this directory."""
    pod = at(deployment, "spec", "template", "spec")
    mounts = [mount for container in at(pod, "containers") or () for mount in container.get("volumeMounts") or ()]
    names = {mount["name"] for mount in mounts if mount["mountPath"].rstrip("/") == directory}
    return next((volume for volume in at(pod, "volumes") or () if volume["name"] in names), None)
