"""Installs pinned conda-forge packages into the user's cache. Only ``py-rattler`` is needed, not conda itself."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

CHANNEL = "conda-forge"


class InstallError(Exception):
    """A package could not be installed; the text names it and the cause."""


def install(specs: Sequence[str], prefix: Path) -> None:
    """Install the packages (``name==version``) and their dependencies below ``prefix``."""
    import rattler  # noqa: PLC0415 - most test runs find the programs installed and never need it
    import rattler.exceptions as errors  # noqa: PLC0415

    async def run() -> None:
        records = await rattler.solve([CHANNEL], specs, virtual_packages=rattler.VirtualPackage.detect())
        await rattler.install(records, prefix, show_progress=False, execute_link_scripts=False)

    try:
        asyncio.run(run())
    except (errors.GatewayError, errors.SolverError, errors.InstallerError) as error:
        raise InstallError(f"{' '.join(specs)} could not be installed from {CHANNEL}: {error}") from error
