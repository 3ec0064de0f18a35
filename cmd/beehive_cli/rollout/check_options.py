"""The option and the output with which `beehive rollout plan` runs a rollout's checks."""

import asyncio
from typing import Any

import click
import msgspec
from msgspec.structs import replace

from beehive.api.objects.noderollout import NodeRolloutSpec
from beehive_cli.cluster.options import Cluster, Decorator
from beehive_cli.display.formatting import columns, wrapped
from beehive_cli.rollout import check_preview
from beehive_cli.rollout.check_preview import CheckPreview

prometheus: Decorator = click.option(
    "--prometheus", default="", metavar="URL", help="Run the checks there; default rollout.prometheus of --config."
)


def run(spec: NodeRolloutSpec, where: Cluster, url: str) -> list[CheckPreview]:
    """Run the checks at `url`, or else at the Prometheus of the settings. The settings' login applies to both."""
    config = where.settings()["rollout"].prometheus
    if url:
        config = replace(config, url=url)
        if problem := next(config.problems(), None):
            _setting, message = problem
            raise click.BadParameter(message, param_hint="--prometheus")
    return asyncio.run(check_preview.preview(spec, config))


def lines(checks: list[CheckPreview]) -> list[str]:
    """Return what the plan says about the checks."""
    return [*wrapped(check_preview.lines(checks), columns())]


def added_to(plan: dict[str, Any], checks: list[CheckPreview]) -> dict[str, Any]:
    """Return the plan for `-o json`, with the checks and their warnings."""
    return plan | {
        "checks": msgspec.to_builtins(checks),
        "warnings": [*plan["warnings"], *check_preview.warnings(checks)],
    }
