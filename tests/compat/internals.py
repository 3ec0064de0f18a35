"""Finds internal names, which may move, in each released source and in today's source alike."""

import contextlib
import os
import pkgutil
from typing import Any

from tests.compat.released import MARK

MOVED: dict[str, str] = {
    "modules.notifier.record:Problem": "beehive.api.attention:Problem",
    "modules.etcdmanager.records:OwnRecord": "modules.etcdmanager.progress:OwnRecord",
    "modules.etcdmanager.progress:OwnRecord": "modules.etcdmanager.change.learner_records:OwnRecord",
    "modules.etcdmanager.report:Report": "modules.etcdmanager.publish.report:Report",
    "modules.taskmanager.record:Record": "modules.taskmanager.edge.state:Record",
    "modules.upgrader.artefact:Extracted": "modules.upgrader.staging:Extracted",
    "modules.upgrader.confirmation:Word": "modules.upgrader.confirmation:Decision",
    "modules.admission.keys:keys": "modules.admission.cert_source:keys",
    "modules.cloudhub.vault:Vault": "modules.cloudhub.secret_store:SecretStore",
    "modules.console.papers:declared": "modules.console.docgen:declared",
    "modules.console.docgen:declared": "tests.support.docgen.pages:declared",
    "modules.taskmanager.cordon:cordon_of": "modules.taskmanager.cloud.plan.cordon:cordon_of",
    "modules.taskmanager.cloud.plan.cordon:cordon_of": "modules.taskmanager.cloud.rules.ownership:cordon_of",
    "modules.upgrader.packages.store:Transaction": "modules.upgrader.kinds.packages.store:Transaction",
    "modules.upgrader.packages.store:Unfinished": "modules.upgrader.kinds.packages.store:Unfinished",
    "modules.upgrader.further_images:_Staged": "modules.upgrader.staging.further_images:_Staged",
    "modules.upgrader.staging:Extracted": "modules.upgrader.staging.stager:Extracted",
    "modules.upgrader.confirmation:Decision": "modules.upgrader.attempt.confirmation:Decision",
    "modules.upgrader.tool.request:Request": "tests.compat.keadm_formats:Request",
    "modules.upgrader.tool.request:read_request": "modules.upgrader.attempt.request:read_request",
    "modules.upgrader.tool.record:Record": "tests.compat.keadm_formats:Record",
    "modules.upgrader.tool.record:load_record": "modules.upgrader.attempt.record:load_record",
    "modules.upgrader.tool.record:Plan": "modules.upgrader.attempt.record:Plan",
    "modules.upgrader.tool.prune:outdated": "modules.upgrader.versions.prune:versions_to_delete",
    "modules.upgrader.host.backup:Backup": "modules.upgrader.host.backups.backup:Backup",
    "modules.upgrader.host.kubeadm:Begun": "modules.upgrader.host.kubernetes.kubeadm:Begun",
    "modules.upgrader.tool.cli:_parser": "modules.upgrader.keadm.cli:_parser",
    "modules.installer.pod.request:Request": "beehive_cli.installer.pod.request:DesiredState",
    "modules.installer.pod.trial:_Saved": "beehive_cli.installer.pod.trial:_Saved",
    "modules.installer.pod.trial:_Refusal": "beehive_cli.installer.pod.trial:_Refusal",
    "modules.upgrader.agent.boots:_Boot": "modules.upgrader.agent.history:_Stored",
    "beehive.messages.tasks:Hello": "beehive.messages.tasks:LeaseRequest",
    "beehive.messages.tasks:ReportSeen": "beehive.messages.tasks:ReportAck",
    "beehive.messages.wire:verdict": "beehive.messages.wire:upgrade_result",
}
"""`module:name` in a released source -> where it went next. Add a line here when you move or rename an internal."""
MOVED_MODULES: dict[str, str] = {
    "beehive.api.agents": "beehive.api.nodes.stray_agents",
    "beehive.api.attention": "modules.rules.attention",
    "beehive.api.certificates": "beehive.api.nodes.certificates",
    "beehive.api.crd": "beehive.api.crd.upgrade_job_crd",
    "beehive.api.etcd": "beehive.api.objects.etcd",
    "beehive.api.identities": "beehive.api.nodes.identities",
    "beehive.api.installation": "beehive.api.nodes.installed_release",
    "beehive.api.inventory": "beehive.api.nodes.inventory",
    "beehive.api.last_change": "beehive.api.nodes.last_change",
    "beehive.api.node": "beehive.api.nodes.node",
    "beehive.api.noderebootpolicy": "beehive.api.objects.noderebootpolicy",
    "beehive.api.noderollout": "beehive.api.objects.noderollout",
    "beehive.api.nodeupgradejob": "beehive.api.objects.nodeupgradejob",
    "beehive.api.outages": "beehive.api.nodes.outages",
    "beehive.api.reasons": "beehive.api.objects.reasons",
    "beehive.api.rollout_records": "beehive.api.nodes.rollout_records",
    "beehive.api.work": "beehive.api.objects.kind_specs",
    "beehive.metrics": "beehive.runtime.metrics",
    "beehive.runtime": "beehive.runtime.process",
    "modules.cloudhub.revocations": "modules.cloudhub.credentials.revocations",
    "modules.cloudhub.secret_store": "modules.cloudhub.credentials.secret_store",
    "modules.cloudhub.tokens": "modules.cloudhub.credentials.tokens",
    "modules.rollout.plan.claims": "modules.rollout.plan.nodes.claims",
}
"""The same for whole Python modules."""


def internal(released_name: str) -> Any:
    """The object that was first released under this name."""
    name = released_name
    while next_name := _find_next(name):
        if MARK in os.environ:
            with contextlib.suppress(ImportError, AttributeError):
                return pkgutil.resolve_name(name)
        name = next_name
    return pkgutil.resolve_name(name)


def _find_next(name: str) -> str | None:
    module, _, member = name.partition(":")
    return MOVED.get(name) or (f"{MOVED_MODULES[module]}:{member}" if module in MOVED_MODULES else None)
