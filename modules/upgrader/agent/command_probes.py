"""Runs command probes for the agent. Its sandbox lacks the rights that keadm gives them, so they run outside it."""

from collections.abc import Sequence

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.execution.external import Ended, describe_end
from modules.upgrader.host.execution.root_shell import RootShell
from modules.upgrader.host.health.probes import CannotRunError, ProbeSpec, execute, spec_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT

_UNIT_START = 2.0
"""Seconds that are added to a probe's timeout for the start of its unit."""


def run_command_probe(host: Host, probe: ProbeSpec) -> None:
    """Run the probe once. Raises CannotRunError, or UnavailableError if it runs and fails."""
    shell = RootShell(host, "probe")

    def in_unit(argv: Sequence[str], timeout: float) -> Ended:
        return describe_end(shell.run(argv, COMMAND_ENVIRONMENT, timeout + _UNIT_START), argv, timeout)

    if shell.has_units:
        execute(probe, in_unit)
    else:
        execute(probe)


def find_failing(host: Host) -> list[ProbeSpec]:
    """Return the command probes that fail.

    Raises RejectedError if one cannot be run, unless the service is down and needs the repair.
    """
    failing = []
    for configured in host.config.target.probes or ():
        if not configured.command:
            continue
        probe = spec_of(configured)
        try:
            run_command_probe(host, probe)
        except UnavailableError as error:
            if isinstance(error, CannotRunError) and host.current_or_none().running:
                raise RejectedError(error.explain(probe)) from error
            failing.append(probe)
    return failing
