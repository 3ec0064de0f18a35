"""Checks what keeps working without an operator: followed releases, reboot policies and the notifier's URLs."""

import base64
from pathlib import PurePosixPath

from beehive.api import noderebootpolicy as api
from beehive.api.meta import condition
from beehive.api.noderebootpolicy import NodeRebootPolicy
from beehive.api.noderollout import SOURCE_AVAILABLE, NodeRollout
from beehive_cli.console.doctor.cluster import Cluster, Object, at, helm_list
from beehive_cli.console.doctor.findings import Check, Finding
from beehive_cli.console.doctor.fleet import ROLLOUTS
from modules.notifier import receivers
from modules.rollout.plan.offers import image_of, registry_of


async def releases(cluster: Cluster, check: Check) -> list[Finding]:
    """Warn of each rollout that follows releases, and cannot take the next one."""
    rollouts = [rollout for rollout in await cluster.items(ROLLOUTS, NodeRollout) if rollout.spec.follow]
    if not rollouts:
        return []
    findings = (_check_registry(cluster, check, rollout) or _check_source(check, rollout) for rollout in rollouts)
    return check.or_ok(filter(None, findings), "no rollout reports a problem with the source that it follows")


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
    """Warn if the rollout's last lookup has failed."""
    name = rollout.metadata.name
    source = condition(rollout.status.conditions or (), SOURCE_AVAILABLE)
    if source is None:
        return check.unknown(f"the source of rollout {name} has not answered yet")
    if source.status == "True":
        return None
    return check.warning(f"rollout {name} cannot take a release: {source.message}", f"beehive rollout describe {name}")


async def reboot_policies(cluster: Cluster, check: Check) -> list[Finding]:
    """Warn of each policy that has stopped, or that has hosts which it cannot reboot."""
    findings = []
    for policy in await cluster.items(api.PATH, NodeRebootPolicy):
        status = policy.status
        if status.phase in (api.STOPPED, api.INVALID) or status.stuck:
            text = f"reboot policy {policy.metadata.name} is {status.phase}: {status.waiting}"
            findings.append(check.warning(text, "beehive reboot-policy list"))
    return findings


async def notifier(cluster: Cluster, check: Check) -> list[Finding]:
    """Check that the file with the URLs is mounted, and that Apprise knows each. Nothing is sent."""
    file = cluster.settings["notifier"].urls_file
    if not file:
        return []
    path = PurePosixPath(file)
    secret = _find_secret(await cluster.workload("deployments", "beehive"), str(path.parent))
    if secret is None:
        return [check.warning(f"no Secret is mounted at {path.parent} for notifier.urlsFile", cluster.helm())]
    edit = cluster.kubectl(f"edit secret {secret}")
    content = at(await cluster.get(cluster.path("secrets", secret)), "data", path.name)
    urls = receivers.urls_in(base64.b64decode(content or ""))
    if not urls:
        return [check.error(f"the Secret {secret} has no URL under the key {path.name}", edit)]
    if unknown := [str(number) for number, url in enumerate(urls, 1) if not receivers.is_known(url)]:
        return [check.error(f"Apprise does not know URL {', '.join(unknown)} in the Secret {secret}", edit)]
    return [check.ok(f"Apprise knows all URLs in the Secret {secret}")]


def _find_secret(deployment: Object | None, directory: str) -> str | None:
    """Return the name of the Secret that the Deployment mounts at this directory."""
    pod = at(deployment, "spec", "template", "spec")
    mounts = [mount for container in at(pod, "containers") or () for mount in container.get("volumeMounts") or ()]
    names = {mount["name"] for mount in mounts if mount["mountPath"].rstrip("/") == directory}
    secrets = (at(volume, "secret", "secretName") for volume in at(pod, "volumes") or () if volume["name"] in names)
    return next(filter(None, secrets), None)
