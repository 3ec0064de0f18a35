"""Completes and checks a proposed target, asks the administrator, and saves it. Only the YAML goes to stdout."""

import argparse
import contextlib
import os
import sys
from functools import partial
from pathlib import Path

import msgspec
import yaml
from msgspec.structs import replace

from beehive.api.target_names import name_advice, valid_name
from beehive.config import drop_in_directory
from beehive.errors import EXIT_FAILED, EXIT_OK, RejectedError, UnavailableError
from modules.upgrader import presets
from modules.upgrader.config import Config, NamedTarget, target_problems
from modules.upgrader.host.backups import covered, restorable
from modules.upgrader.host.health import preflight
from modules.upgrader.host.health.probes import spec_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import KEADM_COMMAND
from modules.upgrader.host.pathset.model import Scope
from modules.upgrader.host.program.own_version import ask_version
from modules.upgrader.host.program.version_probe import USUAL_ARGUMENTS, guess_arguments
from modules.upgrader.host.services.service import Service
from modules.upgrader.host.services.sharing import sharing_services
from modules.upgrader.host.system.ownership import foreign_owner
from modules.upgrader.keadm.adding import proposal
from modules.upgrader.keadm.adding.running import RunningService, observe
from modules.upgrader.targets import Targets

_AGENT = Service("beehive-edge")
_ORDER = ("service", "alsoRestart", "link", "executable", "format", "runsFrom", "companions", "versionArgs", "install")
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
    # An earlier release ignores a `.yml` file. It would not start with settings that it does not know.
    file = drop_in_directory(settings) / f"target-{name}.yml"
    _check_new(config, service.name, name, None if arguments.dry_run else file)
    entry = replace(
        proposal.propose(service),
        service=None if service.name == name else service.name,
        allow=tuple(repository for _, repository in arguments.allow) or None,
    )
    entry = _completed(_host_for(config, name, entry), service, entry)
    entry = _with_data(_host_for(config, name, entry), service, entry, arguments)
    text = _as_yaml(name, entry)
    print(text, end="", flush=True)
    _say(f"The target passes the checks of a job. Its version is {_check(_host_for(config, name, entry))}.")
    if arguments.dry_run:
        return EXIT_OK
    if not (arguments.yes or _ask(f"Save it as {file}, and restart the agent?")):
        _say("Nothing was saved. To save it without a question, add --yes.")
        return EXIT_FAILED
    machine.files.directory(file.parent)
    machine.files.replace(file, text.encode())
    _say(f"Saved {file}.")
    if machine.services.status(_AGENT).active:
        machine.services.restart(_AGENT)
    return EXIT_OK


def _check_new(config: Config, service: str, name: str, file: Path | None) -> None:
    """Require that no preset describes the service and, if there is a `file` to write, that nothing is overwritten."""
    if preset := next((key for key, one in presets.PRESETS.items() if one.target.service == service), ""):
        raise RejectedError(f"{service}.service has a preset; run: {KEADM_COMMAND} targets --allow {preset}=REPOSITORY")
    targets = Targets(config)
    if name != valid_name(name):
        raise RejectedError(f"--name: {name!r} is not a valid name; {name_advice(name)}")
    if name in (*presets.PRESETS, targets.own):
        raise RejectedError(f"The name {name} is taken; choose another with --name")
    known = [one for one in targets.names() if one == name or targets.settings(one).target.service == service]
    if file and (known or name in config.targets or file.exists()):
        where = file if file.exists() else "upgrader.targets in the settings"
        raise RejectedError(
            f"The target {(*known, name)[0]} exists; edit {where}, or see a new proposal with --dry-run"
        )


def _host_for(config: Config, name: str, entry: NamedTarget) -> Host:
    for _, problem in target_problems({name: entry}):
        raise RejectedError(problem)
    return Host(Targets(replace(config, targets={name: entry})).settings(name))


def _completed(host: Host, service: RunningService, entry: NamedTarget) -> NamedTarget:
    """Add what the package managers, the other services, the program and its ports answer."""
    if owner := foreign_owner(host):
        _say(f"{entry.executable} belongs to the package {owner}, so jobs will install that package.")
        entry = replace(entry, install="package", packages=(owner,), companions=None)
    elif not entry.allow:
        raise RejectedError("Name the repository of its releases, as in --allow registry.example/" + host.layout.target)
    entry = replace(entry, also_restart=tuple(sharing_services(host)) or None)
    try:
        found, _ = guess_arguments(partial(ask_version, host, host.layout.executable))
        entry = replace(entry, version_args=None if found == USUAL_ARGUMENTS[0] else found)
    except RejectedError as error:
        _say(f"{error}. Beehive will record the version of each release that it installs.")
        entry = replace(entry, version_args=())
    for probe in proposal.possible_probes(service):
        with contextlib.suppress(UnavailableError):
            host.prober(host.status())(spec_of(probe))
            return replace(entry, probes=(probe,))
    _say("No port was found to probe, so a release counts as good if it stays up.")
    return entry


def _with_data(host: Host, service: RunningService, entry: NamedTarget, arguments: argparse.Namespace) -> NamedTarget:
    """Add the data that the administrator wants rewound. `--yes` alone includes none."""
    services = (service, *(observe(host, name) for name in entry.also_restart or ()))
    found = dict.fromkeys(path for one in services for path in proposal.find_data(one, entry))
    if found:
        _say("A rollback rewinds the data that the target includes. A member of a replicated store must include none.")
    chosen, disk = [], covered.disk_of(host.layout)
    for path in found:
        size = sum(one.st_blocks * 512 for _, _, one in disk.walk([Scope(covered.FILES, (str(path.resolve()),))]))
        shown, is_wanted = f"{path} ({size / 1e6:,.1f} MB)", arguments.data
        if is_wanted is None and not arguments.yes:
            is_wanted = _ask(f"Include {shown}?")
        else:
            _say(f"{shown} is included." if is_wanted else f"{shown} is left out; --data includes it.")
        chosen += [str(path)] if is_wanted else []
    return replace(entry, database=next(iter(chosen), None), files=(*(entry.files or ()), *chosen[1:]) or None)


def _check(host: Host) -> str:
    """Run a job's checks of the host, and return the version."""
    try:
        version = preflight.check_target(host).version
        restorable.check_paths(host)
    except RejectedError as error:
        raise RejectedError(f"Nothing was saved, because a job would fail: {error}") from error
    return version


def _as_yaml(name: str, entry: NamedTarget) -> str:
    fields = msgspec.json.decode(msgspec.json.encode(replace(entry, probes=None, allow=None)))
    fields = {key: fields[key] for key in _ORDER if key in fields} | fields
    fields |= {"allow": list(entry.allow)} if entry.allow else {}
    document = {"upgrader": {"targets": {name: fields}}}
    text: str = yaml.safe_dump(document, sort_keys=False, width=200, default_flow_style=None)
    probe = f"      probes:\n        - {yaml.safe_dump({'tcp': entry.probes[0].tcp})}" if entry.probes else ""
    return text + probe


def _ask(question: str) -> bool:
    _say(f"{question} [y/N]: ", end="")
    answer = sys.stdin.readline().strip()
    if not sys.stdin.isatty():
        _say(answer)
    return answer.lower() in ("y", "yes")
