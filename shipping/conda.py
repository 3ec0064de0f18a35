"""Installs conda-forge packages: `python conda.py DIRECTORY SUBDIR RUN_PREFIX SPEC...`. Needs py-rattler.

`RUN_PREFIX` replaces the installation directory wherever the packages' files name it.
"""

import asyncio
import sys
from collections.abc import Sequence

import rattler
from rattler.exceptions import GatewayError, InstallerError, SolverError

CHANNEL = "conda-forge"
GLIBC = "2.17"
"""Only packages that run on this C library are considered."""


async def install(directory: str, subdir: str, run_prefix: str, specs: Sequence[str]) -> None:
    """Install the packages and their dependencies for the platform `subdir`, which need not be this machine's."""
    system = [
        rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
        for name, version in (("__glibc", GLIBC), ("__linux", "4.18"), ("__unix", "0"))
    ]
    platform = rattler.Subdir(subdir)
    records = await rattler.solve([CHANNEL], specs, platforms=[platform, "noarch"], virtual_packages=system)
    await rattler.install(
        records,
        directory,
        platform=platform,
        alternative_target_prefix=run_prefix,
        show_progress=False,
        execute_link_scripts=False,
    )


if __name__ == "__main__":
    try:
        asyncio.run(install(sys.argv[1], sys.argv[2], sys.argv[3], sys.argv[4:]))
    except (GatewayError, SolverError, InstallerError) as error:
        sys.exit(f"{' '.join(sys.argv[4:])} could not be installed from {CHANNEL}: {error}")
