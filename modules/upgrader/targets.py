"""Finds a host's targets by name, and derives the settings with which one of them is upgraded.

A target is described by its preset, then by the installer's file, then by `upgrader.targets`; later values win. The
result is a `Config` whose `target` is that program, so that the rest of the package handles one target at a time.
"""

import contextlib
import logging
import re
from collections.abc import Iterable
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import asdict, replace

from beehive import config as configuration
from beehive.api.values.target_names import valid_name
from beehive.config import Duration, InvalidDropIn
from beehive.errors import ConfigError, RejectedError
from modules.upgrader import presets
from modules.upgrader.config import Config, NamedTarget, Target, target_problems
from modules.upgrader.earlier.targets import with_config_files, without_usual_kubelet

_log = logging.getLogger(__name__)
_NO_PRESET = presets.Preset(target=Target(image_path="", config="", database=""))


class NoSuchTargetError(RejectedError):
    """This host has no target with the requested name."""


class _Enabled(Struct, frozen=True, kw_only=True):
    """The section `upgrader` of the installer's file."""

    targets: dict[str, NamedTarget] = {}

    def problems(self) -> list[tuple[str, str]]:
        return list(target_problems(self.targets))


def enabled_file(config: Config) -> Path:
    """Return the path of the file in which the installer lists the targets that it has found."""
    return Path(config.root) / config.targets_file.lstrip("/")


def load_enabled(config: Config) -> dict[str, NamedTarget]:
    """Return the targets in the installer's file, or none if there is no file. Raises ConfigError."""
    path = enabled_file(config)
    if not (config.targets_file and path.exists()):
        return {}
    source = configuration.Source(str(path), configuration.read_file(path))
    enabled: _Enabled = configuration.load({"upgrader": _Enabled}, source)["upgrader"]
    return without_usual_kubelet(enabled.targets)


def ambiguous_enabled(config: Config) -> tuple[InvalidDropIn, ...]:
    """Return the installer's file if somebody has edited it, and has made it ambiguous."""
    path = enabled_file(config)
    with contextlib.suppress(ConfigError):
        drop_ins = ((str(path), configuration.read_file(path)),)
        return configuration.with_ambiguous(configuration.Source(drop_ins=drop_ins)).invalid
    return ()


def check_unambiguous(config: Config, own: str, invalid: Iterable[InvalidDropIn]) -> None:
    """Raise RejectedError if YAML has dropped a part of this target's settings, which may be a list of its data.

    `own` is the name of `upgrader.target`. A setting that all targets share holds up the agent's own upgrade only if
    it may concern signatures.
    """
    name = name_of(config.target)
    for file in (*invalid, *ambiguous_enabled(config)):
        for problem in file.problems if file.is_used else ():
            match re.split(r"[.\[]", problem.path):
                case ["upgrader", "targets", target, *_]:
                    is_affected = target == name
                case ["upgrader", "target", *_]:
                    is_affected = own == name
                case ["upgrader", *_]:
                    is_affected = name != presets.BEEHIVE or "signatures" in (file.text or "")
                case _:
                    is_affected = False
            if is_affected:
                raise RejectedError(f"{problem.path} in {file.name}: {problem.text}, and restart beehive-edge")


def name_of(target: Target) -> str:
    """Return the name by which jobs refer to a target."""
    return target.name or presets.guess_preset(target) or valid_name(target.service)


class Targets:
    """The targets of one host. A damaged installer's file is logged and ignored, so that the agent still starts."""

    def __init__(self, config: Config) -> None:
        self._config = config
        try:
            self._entries = load_enabled(config)
        except (ConfigError, OSError) as error:
            _log.warning("the targets that the installer enabled are ignored: %s", error)
            self._entries = {}
        for name, entry in config.targets.items():
            self._entries[name] = replace(self._entries.get(name, entry), **_given_values(entry))
            self._entries[name] = with_config_files(enabled_file(config), name, self._entries[name])
        self.own = name_of(config.target)
        """The name of `upgrader.target`."""
        self.default = config.default_target or self.own

    def names(self) -> list[str]:
        """Return the names of the enabled targets, with the default one first."""
        names = dict.fromkeys((self.default, self.own, *sorted(self._entries)))
        return [name for name in names if self._is_enabled(name)]

    def entry(self, name: str) -> NamedTarget:
        """Return what the installer's file and `upgrader.targets` together say about a target."""
        return self._entries.get(name, NamedTarget())

    def _is_enabled(self, name: str) -> bool:
        entry = self._entries.get(name)
        if entry is None:
            return name == self.own
        return entry.enabled is not False

    def settings(self, name: str = "") -> Config:
        """Return the settings for the named target, or else for the default one. Raises NoSuchTargetError."""
        name = name or self.default
        if not self._is_enabled(name):
            raise NoSuchTargetError(
                f"this host has no target {name[:64]!r}; it has {', '.join(self.names()) or 'none'} (upgrader.targets)"
            )
        entry = self.entry(name)
        config = self._config if name == self.own else _from_preset(self._config, name, entry)
        return _apply_entry(config, entry)


def _from_preset(config: Config, name: str, entry: NamedTarget) -> Config:
    """Return the settings of a target other than `upgrader.target`, before its entry's own values are applied."""
    kind = entry.preset or (name if name in presets.PRESETS else "")
    preset = presets.PRESETS.get(kind, _NO_PRESET)
    target = replace(preset.target, name=name, preset=kind)
    if not kind:
        target = replace(target, service=name, image_path=entry.executable or "")
    return replace(
        config,
        target=target,
        targets={},
        default_target="",
        images=replace(config.images, allow=preset.allow),
        start_timeout=Duration(max(config.start_timeout, preset.start_timeout)),
    )


def _apply_entry(config: Config, entry: NamedTarget) -> Config:
    """Return the settings with the values that the entry sets explicitly."""
    given = _given_values(entry)
    of_target = {field.name for field in msgspec.structs.fields(Target)}
    return replace(
        config,
        target=replace(config.target, **{key: value for key, value in given.items() if key in of_target}),
        images=config.images if entry.allow is None else replace(config.images, allow=entry.allow),
        **{key: given[key] for key in ("soak", "start_timeout", "stop_timeout") if key in given},
    )


def _given_values(entry: NamedTarget) -> dict[str, object]:
    return {key: value for key, value in asdict(entry).items() if value is not None}
