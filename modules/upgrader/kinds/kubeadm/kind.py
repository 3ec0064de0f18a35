"""The kind that runs kubeadm, and has the kind `program` or `packages` replace the kubelet."""

from collections.abc import Callable

import anyio.from_thread
from msgspec.structs import replace

from modules.upgrader.attempt.change import Change, Restorer
from modules.upgrader.attempt.executor import Attempt
from modules.upgrader.attempt.kind import Step
from modules.upgrader.attempt.service_workflow import ServiceWorkflow
from modules.upgrader.host.health.obstacles import note_unchecked
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import kubeadm
from modules.upgrader.kinds.kubeadm.change import KubeadmChange
from modules.upgrader.kinds.kubeadm.check import check_host, check_upgrade, silence
from modules.upgrader.kinds.kubeadm.commands import Kubeadm
from modules.upgrader.kinds.kubeadm.programs import PackagedPrograms, StagedPrograms, unpack
from modules.upgrader.kinds.packages.change import PackageChange
from modules.upgrader.kinds.packages.kind import KIND as PACKAGES
from modules.upgrader.kinds.program.change import ProgramChange
from modules.upgrader.kinds.program.kind import KIND as PROGRAM
from modules.upgrader.versions.backups import VersionVerifier
from modules.upgrader.versions.steps import VersionKind, version_kind


def _check(step: Step, current: str) -> float:
    """Check that kubeadm can upgrade the host, and return the seconds that the attempt may need beyond its timeout."""
    host = step.host
    spec = step.task.spec
    if spec.from_backup:
        return 0.0
    check_host(host, spec.upgrade_tool)
    programs = unpack(host, current, spec.version) if host.layout.packages else host.layout.upgrade(spec.version)
    # The image's kubeadm must not run as root before a person has confirmed the upgrade. Skipping its check here is
    # safe, because the upgrade itself repeats it.
    if not spec.require_confirmation:
        check_upgrade(Kubeadm(host, spec.version, programs), lambda text: anyio.from_thread.run_sync(step.report, text))
    else:
        note_unchecked("kubeadm's checks run only after the host's administrator has confirmed the upgrade")
    return silence(host)


def _describe(host: Host) -> list[str]:
    check = "check the cluster's version, that kubeadm would overwrite no edit, and that its preflight checks pass"
    if not kubeadm.is_control_plane(host.layout):
        return [check, "run kubeadm upgrade node, and replace kubeadm and kubectl"]
    return [
        check,
        "pull the control plane's images, and save its certificates, its manifests and a snapshot of a local etcd",
        "run kubeadm upgrade apply, or kubeadm upgrade node if another host has done that; this cannot be undone",
        "replace kubeadm and kubectl",
    ]


def _with_kubeadm(
    inner: VersionKind, installer: Callable[[Attempt], Change], programs: type[StagedPrograms | PackagedPrograms]
) -> VersionKind:
    """Return the kind `inner` with kubeadm's check and steps added. `installer` makes the change of the kubelet."""

    def workflow(attempt: Attempt, restorer: Restorer) -> ServiceWorkflow:
        """Return the workflow of an upgrade with kubeadm.

        It does not fall back to an older backup, whose kubelet may be too old for the cluster.
        """
        change = KubeadmChange(attempt, installer(attempt), programs(attempt))
        return ServiceWorkflow(attempt, change, VersionVerifier(attempt), restorer, amend_result=change.amend_result)

    # keadm prints the log, because the reason has room for only one of kubeadm's findings.
    return version_kind(
        replace(inner.installer, check=_check, describe_preparation=_describe, prints_log=True), workflow
    )


WITH_PROGRAM = _with_kubeadm(PROGRAM, ProgramChange, StagedPrograms)
WITH_PACKAGES = _with_kubeadm(PACKAGES, PackageChange, PackagedPrograms)
