"""`beehive edge doctor`."""

from pathlib import Path

import click

from beehive.errors import ConfigError
from beehive_cli import doctor_output, edge_local
from modules.console.doctor.findings import Check


@click.command()
@edge_local.agent_config_option
@doctor_output.options
def doctor(file: str | None, output: str | None, bundle: Path | None) -> int:
    """Check this host's clock, proxy, hub, registries, disk, targets and probes. Run it as root.

    It changes nothing. It exits with 1 if a finding is an error.
    """
    from modules.console.doctor.host import HostDoctor  # noqa: PLC0415 - only this command needs it

    try:
        settings = edge_local.AgentAddress.of(file, None).settings
    except ConfigError as error:
        finding = Check("settings").error(str(error), f"beehive config check {error.source}")
        return doctor_output.finish([finding], output, bundle, {})
    assert settings
    host = HostDoctor(settings)
    return doctor_output.finish(host.examine(), output, bundle, host.collect() if bundle else {})
