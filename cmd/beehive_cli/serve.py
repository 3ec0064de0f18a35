"""`beehive --mode cloud|hub|edge`."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import click
from msgspec.structs import replace

from beehive import runtime
from beehive.config import Source, read_source
from beehive_cli.admin_port import avoiding_edgecore
from modules.digests.config import with_mirror_layout
from modules.inventory.config import with_offline_after
from modules.registry import MODULES, arranged
from modules.upgrader.config import with_agent_proxy


def read(file: str | None, flags: Mapping[str, str]) -> Source:
    """Return the configuration sources. Raise ConfigError if the file cannot be read."""
    if context := click.get_current_context(silent=True):
        flags = {**context.meta.get("--set", {}), **flags}  # given before the subcommand
    source = Source() if file is None else read_source(Path(file))
    source = replace(source, name="the configuration" if file is None else file, environment=os.environ, flags=flags)
    return avoiding_edgecore(with_offline_after(with_mirror_layout(with_agent_proxy(source))))


def serve(mode: str, file: str | None, only: Sequence[str], flags: Mapping[str, str], trace: bool) -> None:
    """Run the mode's modules until the process is told to stop."""
    runtime.run(MODULES, mode, read(file, flags), only, trace=trace, arrange=arranged)
