"""Proposes a target's application, configuration, data and probe from what its running service shows."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import UnavailableError
from modules.upgrader.config import NamedTarget, Probe
from modules.upgrader.host.health.probes import ProbeSpec, spec_of
from modules.upgrader.keadm.adding.application import find_application
from modules.upgrader.keadm.adding.findings import Finding, Report, outermost
from modules.upgrader.keadm.adding.own_paths import OwnPaths
from modules.upgrader.keadm.adding.running import RunningService

_FIRST_EPHEMERAL_PORT = 32768
_HTTP_PATHS = ("/", "/healthz", "/health")


def propose(service: RunningService, report: Report) -> NamedTarget:
    """Return the application and its configuration. Raises RejectedError if the program cannot be told."""
    entry = find_application(service, report)
    configuration = OwnPaths(service, entry, report).configuration()
    for finding in configuration:
        report.state(finding, "configuration")
    paths = [str(finding.path) for finding in configuration]
    if not paths:
        return replace(entry, config=None, files=None)
    main_path, *further_paths = paths
    further = tuple(further_paths) or None
    return replace(entry, config=main_path, files=further, config_files=further)


def find_data(services: Sequence[RunningService], entry: NamedTarget, report: Report) -> list[Path]:
    """Return all places in which these services keep their state, or none if only a part of them is known."""
    configuration = [Path(path) for path in (entry.config, *(entry.files or ())) if path]
    stores: list[Finding] = []
    for service in services:
        data = OwnPaths(service, entry, report).data(configuration)
        if data is None:
            return []
        stores += data
    stores = outermost(stores)
    for finding in stores:
        report.state(finding, "data")
    return [finding.path for finding in stores]


def with_kept_paths(service: RunningService, entry: NamedTarget, data: Sequence[Path], report: Report) -> NamedTarget:
    """Add to `exclude` what the service writes or its unit names in the application, unless a backup covers it."""
    own_paths = OwnPaths(service, entry, report)
    saved = [path for path in (entry.config, entry.database, *(entry.files or ())) if path]
    inside = [Finding(path, "it is data") for path in data if entry.directory and path.is_relative_to(entry.directory)]
    candidates = outermost([*inside, *own_paths.written_in_application(), *own_paths.named_in_application()])
    kept = [finding for finding in candidates if not any(map(finding.path.is_relative_to, saved))]
    for finding in kept:
        report.state(finding, "excluded from upgrades and rollbacks")
    return replace(entry, exclude=tuple(str(finding.path) for finding in kept) or None)


def find_probes(service: RunningService, run: Callable[[ProbeSpec], None]) -> tuple[Probe, ...]:
    """Return a probe of the first port that accepts connections, and of the first that answers HTTP well.

    A port accepts connections even if every request fails, so HTTP replaces TCP where both pass.
    """
    ports = [probe for probe in possible_probes(service) if not _failure(run, probe)]
    for port in ports:
        if http := _find_http(port.tcp, run):
            return (http,) if port == ports[0] else (ports[0], http)
    return tuple(ports[:1])


def _find_http(address: str, run: Callable[[ProbeSpec], None]) -> Probe | None:
    for scheme in ("http", "https"):
        for path in _HTTP_PATHS:
            probe = Probe(http=f"{scheme}://{address}{path}")
            failure = _failure(run, probe)
            if failure is None:
                return probe
            if not failure.startswith("HTTP "):  # The port speaks another protocol.
                break
    return None


def _failure(run: Callable[[ProbeSpec], None], probe: Probe) -> str | None:
    try:
        run(spec_of(probe))
    except UnavailableError as error:
        return error.reason
    return None


def possible_probes(service: RunningService) -> Iterator[Probe]:
    """Yield a probe for each port, the lowest first. A port that the kernel has chosen changes at the next start."""
    for port, address in sorted((port, address) for address, port in service.listeners):
        is_in_command = any(str(port) in argument for argument in service.command)
        if port >= _FIRST_EPHEMERAL_PORT and not is_in_command:
            continue
        listens_everywhere = address in ("0.0.0.0", "::")  # noqa: S104 - nothing is bound
        hosts = ("127.0.0.1", "::1") if listens_everywhere else (address,)
        for host in hosts:
            yield Probe(tcp=f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
