"""What `beehive doctor` and `beehive edge doctor` share: their options, their output and their exit code."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from beehive.errors import EXIT_FAILED, EXIT_OK
from beehive_cli.display.formatting import columns, serialized
from beehive_cli.doctor.findings import Finding, lines, report_of


def options(command: Any) -> Any:
    """Add `-o` and `--bundle`."""
    text = "Also save the findings, objects and logs as a .tar.gz, without secrets."
    path = click.Path(dir_okay=False, writable=True, path_type=Path)
    command = click.option("--bundle", metavar="FILE", type=path, help=text)(command)
    formats = click.Choice(["json", "yaml"])
    return click.option("-o", "--output", type=formats, help="Print machine-readable output.")(command)


def finish(findings: Sequence[Finding], output: str | None, bundle: Path | None, parts: Mapping[str, object]) -> int:
    """Print the findings, write the bundle if one is wanted, and return the exit code."""
    report = report_of(findings)
    click.echo(serialized(report, output) if output else "\n".join(lines(findings, columns())))
    if bundle:
        from beehive_cli.doctor.bundle import write  # noqa: PLC0415

        write(bundle, {"findings.json": report, **parts})
        click.echo(f"Saved {bundle}. It names hosts and addresses, so look through it before you share it.", err=True)
    return EXIT_OK if report.healthy else EXIT_FAILED
