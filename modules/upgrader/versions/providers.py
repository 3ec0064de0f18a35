"""Replaces the binary through the job's `upgradeTool`: Beehive's keadm, the image's keadm, or a configured command.

An external provider runs as a hook does, between Beehive's backup and verification, and is rolled back in the same way
as the built-in one.
"""

import os
from collections.abc import Mapping
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.clients.linux.kill import kill_leftovers, mark
from modules.upgrader.attempt.record import Plan
from modules.upgrader.config import Provider
from modules.upgrader.host.execution.external import describe_end, fill_placeholders, placeholders
from modules.upgrader.host.execution.root_shell import RootShell, login_environment
from modules.upgrader.host.health.checks import IMAGE_KEADM, KEADM
from modules.upgrader.host.health.preflight import host_view
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import KEADM as KEADM_NAME
from modules.upgrader.host.lock import lend_lock
from modules.upgrader.host.names import attempt_key
from modules.upgrader.redaction import with_last_log_line
from modules.upgrader.staging.signing import requires_signature
from modules.upgrader.staging.stager import KEADM_IN_IMAGE, load_extracted

_KUBEEDGE = Provider(
    run=("{keadm}", "upgrade", "edge", "--force", "--toVersion", "{version}", "--image", "{image}"),
)
"""The command line of KubeEdge's keadm. `--image` is omitted if the job names no image."""


def is_builtin(plan: Plan) -> bool:
    """Return whether Beehive's keadm replaces the binary itself."""
    return plan.tool == KEADM


def replace_program(host: Host, plan: Plan) -> Plan:
    """Install the new binary and return the plan updated with its digest. Raises RejectedError or OSError."""
    if is_builtin(plan):
        digest = host.program.swap(host.layout.artefact(plan.to_version), plan.to_version, like_installed=True)
        expected = "what was written; the disk is faulty"
    else:
        _run_provider(host, plan)
        host.files.sync_all()  # The binary must be durable before the record says it is installed.
        digest = host.program.digest()
        expected = "the program of the image that was checked"
        should_have_changed = plan.old_digest != plan.new_digest
        if should_have_changed and digest == plan.old_digest:
            raise RejectedError(f"{plan.tool} exited successfully but did not replace the program")
    if plan.new_digest and digest != plan.new_digest:
        raise RejectedError(f"{host.layout.executable} is not {expected}")
    return replace(plan, new_digest=digest)


def check_provider(host: Host, tool: str, version: str) -> None:
    """Require that an external provider and the files that it needs are there. Raises RejectedError."""
    if tool == KEADM:
        return
    provider = _provider(host, tool)
    values = placeholders(host.layout, version, "")
    # `{keadm}` and `{program}` name files from the image. The image is staged only if the provider's `image` is true.
    needed = [name for name in ("keadm", "program") if any(f"{{{name}}}" in argument for argument in provider.run)]
    if provider.image and "keadm" in needed:
        _check_keadm(host, tool, version)
    if not provider.image:
        for name in needed:
            if not Path(values[name]).exists():
                raise RejectedError(
                    f"upgradeTool {tool} uses {{{name}}}, so upgrader.providers.{tool}.image must be true"
                )
    command = next(iter(argv_of(provider, values)), "")
    directories = ["/"] if "/" in command else login_environment(host.layout)["PATH"].split(":")
    candidates = [host_view(host, Path(directory, command).resolve()) for directory in directories]
    if not any(path.is_file() and os.access(path, os.X_OK) for path in candidates):
        raise RejectedError(f"{tool}: {command or 'its command'} cannot be run: no such executable file")


def check_signable(host: Host, tool: str, image: str) -> None:
    """Raise RejectedError if the image needs a signature and the tool would pull it by its name, unchecked."""
    pulls = tool != KEADM and any("{image}" in argument for argument in _provider(host, tool).run)
    if pulls and requires_signature(host.config.images, image):
        raise RejectedError(
            f"upgradeTool {tool} is given the image's name and may pull it without checking the signature that"
            " upgrader.images.signatures requires; use keadm, or a provider that installs {program}"
        )


def _provider(host: Host, tool: str) -> Provider:
    provider = _KUBEEDGE if tool == IMAGE_KEADM else host.config.providers.get(tool)
    if provider is None:
        raise RejectedError(f"upgradeTool {tool!r} is no longer configured on this host")
    return provider


def _run_provider(host: Host, plan: Plan) -> None:
    """Run an external provider to completion. Raises RejectedError with its last line of output if it fails."""
    check_signable(host, plan.tool, plan.image)
    check_provider(host, plan.tool, plan.to_version)
    provider = _provider(host, plan.tool)
    argv = argv_of(provider, placeholders(host.layout, plan.to_version, plan.image))
    environment = login_environment(host.layout) | mark(_key(host, plan))
    with lend_lock(host.layout.lock):  # KubeEdge's keadm does not run while the lock file exists.
        try:
            finished = RootShell(host, "provider").run(argv, environment, provider.timeout)
        except OSError as error:
            raise RejectedError(f"{plan.tool}: {argv[0]} cannot be run: {error.strerror}") from error
        _, failure, output = describe_end(finished, argv, provider.timeout)
        if failure:
            leftover_problem = kill_provider(host, plan)
            if leftover_problem:
                failure = f"{failure}; {leftover_problem}"
            raise RejectedError(with_last_log_line(f"{plan.tool} {failure}", output))


def argv_of(provider: Provider, values: Mapping[str, str]) -> tuple[str, ...]:
    """Return the provider's arguments with placeholders substituted. A flag whose value is empty is omitted."""
    arguments: list[str] = []
    for argument in provider.run:
        value = fill_placeholders(argument, values)
        is_empty_placeholder = argument and not value
        if not is_empty_placeholder:
            arguments.append(value)
        elif arguments and arguments[-1].startswith("--"):
            arguments.pop()
    return tuple(arguments)


def _check_keadm(host: Host, tool: str, version: str) -> None:
    """Verify the staged keadm's digest before it is run as root. Raises RejectedError on a mismatch."""
    extracted = load_extracted(host.layout, version)
    path = host.layout.upgrade(version) / KEADM_NAME
    if extracted and not extracted.keadm:
        raise RejectedError(f"upgradeTool is {tool}, and the image has no {KEADM_IN_IMAGE}")
    if extracted is None or digest_of(path) != extracted.keadm:
        raise RejectedError(f"{path} is not the keadm of the image that was checked; start the upgrade again")


def kill_provider(host: Host, plan: Plan) -> str | None:
    """Kill a provider's remaining processes, so they cannot interfere, and sync their writes to disk.

    Returns an error message if processes may remain, and otherwise None.
    """
    if is_builtin(plan):
        return None
    try:
        RootShell(host, "provider").interrupt()
        kill_leftovers(_key(host, plan))
    except RejectedError as rejection:
        return rejection.reason
    except OSError as error:  # Old kernels do not support pidfd.
        return f"processes that {plan.tool} started may still be running and cannot be listed: {error.strerror}"
    finally:
        host.files.sync_all()
    return None


def _key(host: Host, plan: Plan) -> str:
    """Return the marker by which the processes of this attempt's provider are recognised."""
    return host.marker(attempt_key(plan.uid, plan.attempt))
