"""Completes and checks a proposed target, asks the administrator, and saves it. Only the YAML goes to stdout."""

import argparse
import os
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import msgspec
import yaml
from msgspec.structs import replace

from beehive.api.values.target_names import name_advice, valid_name
from beehive.api.values.version import same
from beehive.config import drop_in_directory
from beehive.errors import EXIT_FAILED, EXIT_OK, RejectedError
from modules.clients.images import host_architecture
from modules.upgrader import presets
from modules.upgrader.config import Config, NamedTarget, target_problems
from modules.upgrader.earlier.targets import config_files_note
from modules.upgrader.host.application import libraries, recipes
from modules.upgrader.host.backups import covered, restorable
from modules.upgrader.host.health import preflight
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import KEADM_COMMAND
from modules.upgrader.host.pathset.model import Scope
from modules.upgrader.host.program.own_version import ask_version
from modules.upgrader.host.program.version_probe import USUAL_ARGUMENTS, guess_arguments
from modules.upgrader.host.services.service import Service
from modules.upgrader.host.services.sharing import sharing_services
from modules.upgrader.host.system import package_database
from modules.upgrader.host.system.ownership import owner_of
from modules.upgrader.keadm.adding import proposal
from modules.upgrader.keadm.adding.findings import Report
from modules.upgrader.keadm.adding.running import RunningService, observe
from modules.upgrader.targets import Targets, enabled_file

_AGENT = Service("beehive-edge")
_ORDER = (
    "service",
    "alsoRestart",
    "link",
    "directory",
    "executable",
    "format",
    "runsFrom",
    "companions",
    "versionArgs",
    "install",
)
_say = partial(print, file=sys.stderr, flush=True)


def add(arguments: argparse.Namespace, config: Config, settings: Path) -> int:
    """Run `keadm targets --add`. The target becomes a drop-in of the file `settings`."""
    machine = Host(config)
    if not machine.has_systemd or os.geteuid():
        raise RejectedError(
            "--add examines a running service; run it as root, on a host with systemd and without --root"
        )
    service = observe(machine, arguments.add.removesuffix(".service"))
    name = arguments.name or valid_name(service.name)
    file = drop_in_directory(settings) / f"target-{name}.yml"
    _check_new(config, service.name, name, None if arguments.dry_run else file)
    report = Report()
    entry = replace(
        proposal.propose(service, report),
        service=None if service.name == name else service.name,
        allow=tuple(repository for _, repository in arguments.allow) or None,
    )
    entry = _with_packages(_host_for(config, name, entry), entry, report)
    entry = _completed(_host_for(config, name, entry), service, entry, report)
    entry = _with_data(_host_for(config, name, entry), service, entry, arguments, report)
    print(_as_yaml(name, entry), end="", flush=True)
    version = _check(_host_for(config, name, entry))
    _print_verdict(version, report)
    _advise_publishing(name, entry, version)
    if arguments.dry_run:
        return EXIT_OK
    if not (arguments.yes or _ask(f"Save it as {file}, and restart the agent?")):
        _say("Nothing was saved. To save it without a question, add --yes.")
        return EXIT_FAILED
    _save(machine, file, name, entry)
    _say(f"Saved {file}.")
    if machine.services.status(_AGENT).active:
        machine.services.restart(_AGENT)
    return EXIT_OK


def _save(machine: Host, file: Path, name: str, entry: NamedTarget) -> None:
    """Write the target's drop-in. Raises OSError."""
    note = config_files_note(enabled_file(machine.config), name)
    if note.exists():  # It is left from a removed target of this name.
        machine.files.discard(note)
    machine.files.directory(file.parent)
    machine.files.replace(file, _as_yaml(name, entry).encode())


def _check_new(config: Config, service: str, name: str, file: Path | None) -> None:
    """Require that no preset describes the service and, if there is a `file` to write, that nothing is overwritten."""
    for key, preset in presets.PRESETS.items():
        if preset.target.service == service:
            raise RejectedError(
                f"{service}.service has a preset; run: {KEADM_COMMAND} targets --allow {key}=REPOSITORY"
            )
    targets = Targets(config)
    if name != valid_name(name):
        raise RejectedError(f"--name: {name!r} is not a valid name; {name_advice(name)}")
    if name in (*presets.PRESETS, targets.own):
        raise RejectedError(f"The name {name} is taken; choose another with --name")
    known = [
        target_name
        for target_name in targets.names()
        if target_name == name or targets.settings(target_name).target.service == service
    ]
    if file and (known or name in config.targets or file.exists()):
        where = file if file.exists() else "upgrader.targets in the settings"
        existing = known[0] if known else name
        raise RejectedError(f"The target {existing} exists; edit {where}, or see a new proposal with --dry-run")


def _host_for(config: Config, name: str, entry: NamedTarget) -> Host:
    """Return a host for the proposed target as it stands. Raises RejectedError with its first problem, if any."""
    for _, problem in target_problems({name: entry}):
        raise RejectedError(problem)
    return Host(Targets(replace(config, targets={name: entry})).settings(name))


def _with_packages(host: Host, entry: NamedTarget, report: Report) -> NamedTarget:
    """Make the target a package if one owns its program. Any other target needs a repository."""
    owner = owner_of(host) if not entry.link else None
    if not owner:
        if not entry.allow:
            example = f"--allow registry.example/{host.layout.target}"
            raise RejectedError(f"Name the repository of its releases, as in {example}")
        return entry
    report.statements.append(f"{entry.executable} belongs to the package {owner}, so jobs will install that package.")
    packages = package_database.tied_packages(owner)
    others = packages[1:]  # The first one is the owner itself.
    if others:
        report.statements.append(f"These packages must have the same version as {owner}: {', '.join(others)}.")
    return replace(entry, install="package", packages=tuple(packages), companions=None, directory=None)


def _completed(host: Host, service: RunningService, entry: NamedTarget, report: Report) -> NamedTarget:
    """Return the target with its `alsoRestart`, its `versionArgs` and probes that pass."""
    entry = replace(
        entry,
        also_restart=tuple(sharing_services(host)) or None,
        version_args=_version_arguments(host, entry, report),
    )
    if probes := proposal.find_probes(service, host.prober(host.status())):
        return replace(entry, probes=probes)
    report.statements.append("No port was found to probe, so a release counts as good if it stays up.")
    return entry


def _version_arguments(host: Host, entry: NamedTarget, report: Report) -> tuple[str, ...] | None:
    """Return the value for `versionArgs`, or None for its default."""
    packaged = package_database.installed_release(entry.packages[0]) if entry.packages else None
    source = (
        "The package manager knows its version."
        if packaged
        else "Beehive will record the version of each release that it installs."
    )
    if entry.version_args == ():
        report.statements.append(f"The application cannot be asked for its version. {source}")
        return ()
    try:
        arguments, version = guess_arguments(partial(ask_version, host, host.layout.executable))
    except RejectedError as error:
        report.statements.append(f"{error}. {source}")
        return ()
    if packaged and not same(version, packaged):
        report.statements.append(f"The program prints {version}, which is not its package's version. {source}")
        return ()
    return None if arguments == USUAL_ARGUMENTS[0] else arguments


def _with_data(
    host: Host, service: RunningService, entry: NamedTarget, arguments: argparse.Namespace, report: Report
) -> NamedTarget:
    """Add all of the data if the administrator wants it rewound, or else none. `--yes` alone includes none."""
    services = (service, *(observe(host, name) for name in entry.also_restart or ()))
    data = proposal.find_data(services, entry, report)
    if not data:
        report.statements.append("No data is proposed, so a failed upgrade rewinds none. If it should, set `database`.")
    _print_statements(report)
    if data and _is_data_wanted(host, data, arguments):
        database, *further_data = map(str, data)
        files = (*(entry.files or ()), *further_data)
        entry = replace(entry, database=database, files=files or None)
    entry = proposal.with_kept_paths(service, entry, data, report)
    _print_statements(report)
    return entry


def _is_data_wanted(host: Host, data: Sequence[Path], arguments: argparse.Namespace) -> bool:
    _say(
        "An upgrade that fails rewinds the data that the target includes. "
        "A member of a replicated store must include none."
    )
    described = " and ".join(f"{path} ({_size_of(host, path) / 1e6:,.1f} MB)" for path in data)
    if arguments.data is None and not arguments.yes:
        return _ask(f"Include {described}?")
    verb = "is" if len(data) == 1 else "are"
    _say(f"{described} {verb} included." if arguments.data else f"{described} {verb} left out; --data includes it.")
    return bool(arguments.data)


def _size_of(host: Host, path: Path) -> int:
    entries = covered.disk_of(host.layout).walk([Scope(covered.FILES, (str(path.resolve()),))])
    return sum(status.st_blocks * 512 for _, _, status in entries)


def _print_statements(report: Report) -> None:
    """Print the statements that have not been printed yet."""
    for statement in report.statements:
        _say(statement)
    report.statements.clear()


def _print_verdict(version: str, report: Report) -> None:
    if not report.doubts:
        _say(f"The target passes the checks of a job. Its version is {version}.")
        return
    _say(f"The target is not ready until you have settled the following. Its version is {version}.")
    for doubt in dict.fromkeys(report.doubts):
        _say(f"* {doubt}")


def _advise_publishing(name: str, entry: NamedTarget, version: str) -> None:
    if not (entry.allow and (top := entry.directory or entry.link)):
        return
    flags = f"--image {entry.allow[0]} --target {name} --version {version} --arch {host_architecture()}"
    if entry.version_args == ():
        flags += " --unversioned"
    _say("Before the first upgrade, publish the installed version, so that its files can be told from yours.")
    _say("Never publish the installed directory, which has your files too.")
    if recipe := _recipe_for(Path(top), os.path.relpath(entry.executable or "", top)):
        _say("A release includes its dependencies, so install it afresh on a machine like this one:")
        _say(f"  {recipe.commands}")
    else:
        _say("Use its maker's archive. If npm or pip must add its dependencies, give a fresh installation instead:")
    _say(f"  beehive image build {flags} {recipe.release if recipe else 'ARCHIVE'}")


def _recipe_for(top: Path, program: str) -> recipes.Recipe | None:
    """Return how to install the application again, if it is a package that npm or pip has installed."""
    environments = (str(path.relative_to(top)) for path in top.glob(f"lib/*/{libraries.OF_PIP}"))
    for package in libraries.find_packages(top, environments):
        source = f"{package.name}@{package.version}"
        if program in package.files:
            return recipes.with_pip(f"{package.name}=={package.version}")
        if not package.path and libraries.OF_NPM in top.parts:
            return recipes.with_npm(source, package.name)
        if program.startswith(f"{package.path}/"):
            return recipes.with_npm_project(source)
    return None


def _check(host: Host) -> str:
    """Run a job's checks of the host, and return the version."""
    try:
        version = preflight.check_target(host).version
        restorable.check_paths(host)
    except RejectedError as error:
        raise RejectedError(f"Nothing was saved, because a job would fail: {error}") from error
    return version


def _as_yaml(name: str, entry: NamedTarget) -> str:
    """Return the target as a settings file: the keys of `_ORDER` first, and `allow` and the probes last."""
    fields = msgspec.json.decode(msgspec.json.encode(replace(entry, probes=None, allow=None)))
    fields = {key: fields[key] for key in _ORDER if key in fields} | fields
    if entry.allow:
        fields["allow"] = list(entry.allow)
    document = {"upgrader": {"targets": {name: fields}}}
    text: str = yaml.safe_dump(document, sort_keys=False, width=200, default_flow_style=None)
    if entry.probes:  # They are appended as text, because the dump above would write them in braces.
        entries = ({"http": probe.http} if probe.http else {"tcp": probe.tcp} for probe in entry.probes)
        text += "      probes:\n" + "".join(f"        - {yaml.safe_dump(probe)}" for probe in entries)
    return text


def _ask(question: str) -> bool:
    _say(f"{question} [y/N]: ", end="")
    answer = sys.stdin.readline().strip()
    if not sys.stdin.isatty():
        _say(answer)
    return answer.lower() in ("y", "yes")
