"""Installs conda-forge packages: `python conda.py DIRECTORY SUBDIR RUN_PREFIX SPEC...`. Needs py-rattler.

`RUN_PREFIX` replaces the installation directory wherever the packages' files name it.
"""

import asyncio
import os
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


def main(arguments: Sequence[str]) -> int:
    """Install the packages, and return the exit code."""
    directory, subdir, run_prefix, *specs = arguments
    try:
        asyncio.run(install(directory, subdir, run_prefix, specs))
    except (GatewayError, SolverError, InstallerError) as error:
        sys.stderr.write(f"{' '.join(specs)} could not be installed from {CHANNEL}: {error}\n")
        return 1
    return 0


if __name__ == "__main__":
    # A thread of py-rattler still uses the interpreter after it has delivered the result, and crashes if Python is
    # being finalized by then. So the process ends without finalization.
    os._exit(main(sys.argv[1:]))
