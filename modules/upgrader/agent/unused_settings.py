"""Find the valid `upgrader` settings that apply to nothing on this host."""

import contextlib
import re
from collections.abc import Iterator, Mapping

import msgspec
from msgspec.structs import replace

from beehive.config import describe_problem
from beehive.errors import ConfigError, RejectedError
from modules.clients.oci.reference import matches, parse_repository
from modules.upgrader import presets
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.config import Config, Images, NamedTarget, Target
from modules.upgrader.host.host import Host
from modules.upgrader.staging.signing import requires_signature
from modules.upgrader.targets import Targets, load_enabled

Unused = Iterator[tuple[str, str]]
"""The path of each setting that has no effect, with the reason and what to do."""


def find_unused(config: Config) -> Unused:
    """Examine the settings, and which of their targets are installed. Blocks."""
    try:
        load_enabled(config)
    except ConfigError as error:
        yield error.source, f"it is invalid ({describe_problem(error.problems[0])}); correct or delete it"
    hosts = Hosts(config)
    enabled = {name: hosts.get(name) for name in hosts.targets.names()}
    installed = hosts.installed()
    yield from _of_own_target(config, hosts.targets, enabled, installed)
    for name in sorted(config.targets.keys() & enabled.keys()):
        path = f"upgrader.targets.{name}"
        host = enabled[name]
        if installed and name not in installed:
            yield path, f"{host.layout.executable} is not installed on this host"
        yield from _of_target(path, config.targets[name], host)
    if config.default_target and config.default_target not in enabled:
        yield "upgrader.defaultTarget", f"the target {config.default_target} is not enabled; add it to upgrader.targets"
    if config.tool and config.service_manager != "process":
        yield "upgrader.tool", "it needs serviceManager: process; under systemd, keadm's unit has the command"
    yield from _of_allow_lists(enabled)
    yield from _of_signatures(config.images, installed or enabled)
    yield from _of_registries(config.images)


def _given(target: Target | NamedTarget) -> dict[str, object]:
    """Return the values that differ from the defaults, by key."""
    blank = type(target)()
    given = {}
    for field in msgspec.structs.fields(target):
        value = getattr(target, field.name)
        if value != getattr(blank, field.name):
            given[field.encode_name] = value
    return given


def _of_own_target(
    config: Config, targets: Targets, enabled: Mapping[str, Host], installed: Mapping[str, Host]
) -> Unused:
    """Yield the settings of `upgrader.target` that have no effect, each with the reason.

    `upgrader.target` and `upgrader.images.allow` look like defaults for all targets, but describe only one.
    """
    own = targets.own
    given = {key: (f"upgrader.target.{key}", value) for key, value in _given(config.target).items()}
    if config.images.allow not in (Images().allow, ()):
        given["allow"] = "upgrader.images.allow", config.images.allow
    others = [name for name in installed or enabled if name != own]
    # The advice names the first other target, and the agent itself only if there is no further one.
    example = min(others, key=lambda name: name == presets.BEEHIVE, default="NAME")

    # An entry of the same name in `upgrader.targets` or in the installer's file overrides these settings.
    used = _given(targets.entry(own))
    has_only_other_targets = bool(others) and own not in installed
    for key, (path, value) in given.items():
        if own not in enabled or has_only_other_targets:
            state = "not installed on this host" if own in enabled else "disabled"
            advice = f"for another, write upgrader.targets.{example}.{key}"
            yield path, f"it applies only to the target {own}, which is {state}; {advice}"
        elif used.get(key, value) != value:
            yield path, f"upgrader.targets.{own}.{key} outranks it, in the settings or in {config.targets_file}"
    if own in enabled:
        yield from _of_target("upgrader.target", config.target, enabled[own])


def _of_target(path: str, written: Target | NamedTarget, host: Host) -> Unused:
    """Yield the target's settings that have no effect because a setting that they need is missing."""
    target = host.config.target
    kind = presets.preset_of(host.config.target)
    preset = presets.PRESETS.get(target.preset)
    needs = {
        "packages": (target.install == "package", "install: package"),
        "requireRollbackPackages": (target.install == "package", "install: package"),
        "patches": (host.layout.runs_kubeadm, "the preset kubernetes"),
        "ignorePreflightErrors": (host.layout.runs_kubeadm, "the preset kubernetes"),
        "serverUrl": (preset and preset.server_port, "the preset k3s or rke2-server"),
        "companions": (target.install == "file", "install: file; list further packages in `packages`"),
        "alsoRestart": (host.config.service_manager == "systemd", "serviceManager: systemd"),
        "toolLink": (target.link, "`link`"),
        "imagesDir": (target.images, "`images`"),
        "start": (host.config.service_manager == "process", "serviceManager: process; under systemd, edit the unit"),
        "configFields": (kind != presets.BEEHIVE and (target.config or kind), "a `config` that is not Beehive's own"),
    }
    for key, value in _given(written).items():
        is_met, need = needs.get(key, (True, ""))
        if value not in ((), "") and not is_met:
            yield f"{path}.{key}", f"it needs {need}"
    for index, probe in enumerate(written.probes or ()):
        if probe.defaults and not kind:
            yield f"{path}.probes[{index}]", "this target has no default probes; write http, tcp or command"
        elif probe.defaults and probe != type(probe)(defaults=True):
            yield f"the name or timeout of {path}.probes[{index}]", "the default probes keep their own"


def _of_allow_lists(hosts: Mapping[str, Host]) -> Unused:
    for host in hosts.values():
        path = f"{host.layout.setting}.allow" if host.layout.target else "upgrader.images.allow"
        for index, pattern in enumerate(host.config.images.allow):
            example = _example(pattern)
            if not matches(pattern, example):
                like = example if example and "*" not in pattern else "registry.example/kubelet"
                yield f"{path}[{index}]", f"it matches no repository; write one like {like}, without a scheme or tag"


def _of_signatures(images: Images, hosts: Mapping[str, Host]) -> Unused:
    """Yield the entries that cover none of the images that this host installs."""
    allowed = [entry for host in hosts.values() for entry in host.config.images.allow]
    allowed += [
        _example(image.replace("{tag}", "v1")) for host in hosts.values() for image in host.config.target.images
    ]
    for pattern, keys in images.signatures.items():
        if not any(_may_overlap(replace(images, signatures={pattern: keys}), pattern, entry) for entry in allowed):
            advice = "write it as in that target's `allow`, where * matches within one path component only"
            yield f"upgrader.images.signatures[{pattern}]", f"it matches no image that a target allows; {advice}"


def _may_overlap(images: Images, pattern: str, allowed: str) -> bool:
    """Return whether a signature pattern and an entry of `allow` may match the same repository.

    Two patterns with wildcards are taken to overlap if their fixed beginnings agree, and if they can match paths of the
    same depth. Otherwise an example repository is made from each, and is tried against the other. `images` must have
    `pattern` as its only entry of `signatures`.
    """
    if "*" in pattern and "*" in allowed:
        prefixes = (expression.partition("*")[0] for expression in (pattern, allowed))
        shorter, longer = sorted(prefixes, key=len)
        has_any_depth = "**" in pattern or "**" in allowed
        has_same_depth = pattern.count("/") == allowed.count("/")
        if longer.startswith(shorter) and (has_any_depth or has_same_depth):
            return True
    with contextlib.suppress(RejectedError):
        return matches(allowed, _example(pattern)) or requires_signature(images, _example(allowed) or "?")
    return False


def _example(pattern: str) -> str:
    """Return a repository that the pattern is meant to match, or an empty string if it is not written like one."""
    # A wildcard becomes a digit in a port, and elsewhere a text that is valid both in a host and in a path.
    text = re.sub(r":[0-9*]++/", lambda port: port.group().replace("*", "1"), pattern)
    try:
        return parse_repository(text.replace("*", "x.x")).name
    except RejectedError:
        return ""


def _of_registries(images: Images) -> Unused:
    for index, host in enumerate(images.insecure_hosts):
        if set(host) & set("/*"):
            yield f"upgrader.images.insecureHosts[{index}]", "it is not a host; write one like registry.example:5000"
    for index, mirror in enumerate(images.mirrors):
        if not mirror.only_for:
            continue
        parsed_host, _, _ = _example(f"{mirror.only_for}/a/b").partition("/")
        if parsed_host != mirror.only_for:
            yield (
                f"upgrader.images.mirrors[{index}]",
                "no image has its `onlyFor` as its host; write one like docker.io",
            )
