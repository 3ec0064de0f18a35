"""`beehive edge doctor`."""

from pathlib import Path

import click

from beehive.config import load
from beehive.errors import ConfigError
from beehive.runtime.process import sections
from beehive_cli.doctor import output as doctor_output
from beehive_cli.doctor.findings import Check
from beehive_cli.edge import local
from beehive_cli.serve.command import read, warnings
from modules.registry import MODULES
from modules.upgrader.targets import ambiguous_enabled


@click.command()
@local.agent_config_option
@doctor_output.options
def doctor(file: str | None, output: str | None, bundle: Path | None) -> int:
    """Check this host's settings, clock, proxy, hub, registries, disk, targets and probes. Run it as root.

    It changes nothing. It exits with 1 if a finding is an error.
    """
    from beehive_cli.edge.doctor.checks import HostDoctor  # noqa: PLC0415 - only this command needs it

    file = local.settings_file(file)
    check = Check("settings")
    try:
        source = read(file, {})
        settings = load(sections(MODULES), source)
    except ConfigError as error:
        finding = check.error(str(error), f"beehive config check {error.source}")
        return doctor_output.finish([finding], output, bundle, {})
    fix = "correct it in the chart's agent.config, or else on this host, and then: systemctl restart beehive-edge"
    invalid = (*source.invalid, *ambiguous_enabled(settings["upgrader"]))
    findings = [check.error(drop_in.describe(), fix) for drop_in in invalid]
    findings += [check.warning(line, fix) for line in warnings(file, source, settings)]
    host = HostDoctor(settings)
    return doctor_output.finish([*findings, *host.examine()], output, bundle, host.collect() if bundle else {})
