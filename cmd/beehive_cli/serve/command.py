"""`beehive --mode cloud|hub|edge`."""

import logging
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click
from msgspec.structs import replace

from beehive.config import Source, load, read_source, with_ambiguous, without_invalid
from beehive.errors import BeehiveError
from beehive.module import ModuleSpec
from beehive.runtime import process
from beehive_cli.serve.admin_port import avoiding_edgecore
from beehive_cli.serve.unused_settings import unread_files, unused_settings
from modules.digests.config import with_mirror_layout
from modules.inventory.config import with_offline_after
from modules.registry import MODULES, arranged
from modules.upgrader.config import with_agent_proxy


def read(file: str | None, flags: Mapping[str, str]) -> Source:
    """Return the configuration sources. Raise ConfigError if the file cannot be read.

    Some defaults depend on other settings, and are added here as flags: the upgrader uses the agent's proxy, digests
    are looked up in the mirror's layout, and the inventory uses the task manager's `offlineAfter`. The admin port moves
    if EdgeCore claims it.
    """
    if context := click.get_current_context(silent=True):
        flags = {**context.meta.get("--set", {}), **flags}  # given before the subcommand
    source = Source() if file is None else read_source(Path(file))
    source = replace(source, name="the configuration" if file is None else file, environment=os.environ, flags=flags)
    source = with_ambiguous(without_invalid(process.sections(MODULES), source))
    return avoiding_edgecore(with_offline_after(with_mirror_layout(with_agent_proxy(source))))


def load_settings(file: str | None, flags: Mapping[str, str]) -> dict[str, Any]:
    """Return every module's settings. Raise ConfigError."""
    return load(process.sections(MODULES), read(file, flags))


def warnings(file: str | None, source: Source, settings: dict[str, Any], *, on_host: bool = True) -> list[str]:
    """Name each file that is not read and each setting that has no effect. `on_host` also examines the targets."""
    lines = list(unread_files(Path(file), source)) if file else []
    unused = list(unused_settings(settings, source))
    if on_host:
        from modules.upgrader.agent.unused_settings import find_unused  # noqa: PLC0415 - the cloud does not need it

        try:
            unused += find_unused(settings["upgrader"])
        except (BeehiveError, OSError) as error:
            lines.append(f"the settings of this host's targets cannot be examined: {error}")
    return [*lines, *(f"{path} has no effect: {why}" for path, why in unused)]


def serve(mode: str, file: str | None, only: Sequence[str], flags: Mapping[str, str], trace: bool) -> None:
    """Run the mode's modules until the process is told to stop."""
    source = read(file, flags)

    def arrange(settings: dict[str, Any]) -> Sequence[ModuleSpec]:
        invalid = [drop_in.describe() for drop_in in source.invalid]
        for line in (*invalid, *warnings(file, source, settings, on_host=mode == "edge")):
            logging.getLogger("beehive.config").warning("%s", line)
        return arranged(settings, source.invalid)

    process.run(MODULES, mode, source, only, trace=trace, arrange=arrange)
