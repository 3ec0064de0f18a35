"""Finds out how this host's containerd, K3s or RKE2 reaches registries: its mirrors, CAs, certificates and logins.

The files are read for each download, and with the meaning that the runtime gives them.
"""

from pathlib import Path

from modules.clients.images.runtime import containerd_config, rancher
from modules.clients.images.runtime.files import RuntimeFiles
from modules.clients.images.runtime.routes import Route, origin_of
from modules.clients.images.sources import RegistrySource, UnusableSource
from modules.clients.oci.reference import Repository


def registry_sources(
    root: Path, repository: Repository, data_dir: str = ""
) -> tuple[list[RegistrySource | UnusableSource], list[RegistrySource]]:
    """Return the repository's mirrors, and the ways to reach its own registry. Blocks.

    The runtimes do not share their settings, so each adds its own. `data_dir` is that of the target, if it has one.
    """
    files = RuntimeFiles(root)
    routes = [rancher.route(files, program, repository, data_dir) for program in rancher.PROGRAMS]
    routes.append(containerd_config.route(files, files.below(containerd_config.CONFIG), repository))
    configured = [route for route in routes if route is not None]
    mirrors = _distinct([mirror for route in configured for mirror in route.mirrors])
    unusable = [UnusableSource(problem) for problem in files.problems]
    return [*unusable, *mirrors], _origins(configured, repository, files)


def _origins(routes: list[Route], repository: Repository, files: RuntimeFiles) -> list[RegistrySource]:
    """Return the ways to reach the repository's own registry. containerd's defaults apply only if it is installed."""
    if routes:
        return _distinct([origin for route in routes for origin in route.origins])
    return [origin_of(repository) if files.found_any else RegistrySource()]


def _distinct(sources: list[RegistrySource]) -> list[RegistrySource]:
    return [source for number, source in enumerate(sources) if source not in sources[:number]]
