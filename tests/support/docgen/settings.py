"""Generate docs/reference/settings.md, which lists every setting with its default and description."""

import json
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
from msgspec import Struct

from beehive.api.crd.openapi import explained
from beehive.config import Duration, former_paths
from beehive.settings import is_struct

_INTRODUCTION = """\
# Settings

A first installation needs only the hub's address, which is the chart value `hub.advertise`, and the repositories that
each target may install from, which are its `allow` in `upgrader.targets`. Most change no others than these."""
_SOURCES = """
## Where settings come from

A process reads a YAML file (`--config FILE`), then the environment, then its flags; a later source overrides an earlier
one. Unknown settings are errors: `beehive config check FILE` lists every problem with its line, and a process that
finds one prints the same messages and exits with code 78. `beehive config show FILE` prints the effective settings.

The files `FILE.d/*.yaml` and `FILE.d/*.yml` are drop-ins, which are read in the order of their names. FILE outranks
them all. Groups of settings are merged key by key, and a list replaces a list.

An invalid `.yml` file fails `config check`, but a process starts without it and logs that. Because the file may hold a
safeguard, the agent then fails the check of upgrades, configuration updates and reboots. It still rolls back. Unless
the file mentions signatures or cannot be read, it also upgrades itself and a service that is down.

YAML drops the first of two equal keys, and the `!` at the start of a value without quotes. `config check` and the
doctor report both as errors. A process still starts if the key is within a target, a channel or another map or list.
That target's upgrades and configuration updates then fail their check, and its rollbacks work. In a setting that all
targets share, it holds up all of them, but the agent itself only if the file mentions signatures.

A settings file, and a file of keys, tokens or URLs that it names, may have at most 8 MiB.

`config check`, `beehive edge doctor` and the log at start-up warn of files that are not read, and of valid settings
that have no effect: one that another file outranks, one for a target that the host lacks, one that needs another
setting, a pattern that matches no image, or a misspelt key in a list's item. A warning changes no exit code.

    Warning: upgrader.targets.broker.packages has no effect: it needs install: package

`cloudhub.websocket.port` is written as `cloudhub: {websocket: {port: 10000}}` in a file, as
`BEEHIVE_CLOUDHUB_WEBSOCKET_PORT=10000` in the environment, and as `--set cloudhub.websocket.port=10000` on the command
line. Every variable is named in this way: the path in capitals, with an underscore for each dot.
Durations need a unit: `250ms`, `30s`, `5m`, `1h`, `7d`. A file may hold the sections of all modes; each process
validates all of them and uses those of its own modules. The variables that Kubernetes injects for Services
(`BEEHIVE_…_SERVICE_HOST`, `BEEHIVE_…_PORT=tcp://…`) are ignored. Any other unknown variable is rejected if it has a
section's prefix or closely resembles a setting.

`make docs` generates this page from the code."""
_COMMON = {
    "On hosts, in `/etc/beehive/edge.yaml` or below the chart value `agent.config`": (
        "edgehub.servers", "edgehub.proxy", "upgrader.targets", "upgrader.defaultTarget", "upgrader.images.allow",
        "upgrader.images.mirrors", "upgrader.images.authFile", "upgrader.images.caFile", "upgrader.images.signatures",
        "upgrader.images.maxBytesPerSecond", "upgrader.target.probes", "upgrader.target.configFields", "upgrader.soak",
        "upgrader.probing.timeout",
    ),
    "In the cloud, below the chart value `config`": (
        "taskmanager.cloud.offlineAfter", "cloudhub.certificateLifetime", "rollout.prometheus.url", "digests.hosts",
        "runtime.logLevel", "runtime.logFormat",
    ),
}  # fmt: skip
_FORMER = """
## Former names

These names still work in files, variables and flags. It is an error to give both names of a setting in the same source.
`beehive config show` prints the current names.

| Former name | Current name |
|---|---|"""


def page(sections: Mapping[str, type[Struct]]) -> str:
    """Return the text of the page. Raise KeyError with the setting's name if one has no docstring."""
    parts = [_INTRODUCTION]
    section_of = {path: name for name, kind in sections.items() for path, *_ in _leaves(kind, name)}
    for place, paths in _COMMON.items():
        parts += [f"\n{place}:\n", *(f"* [`{path}`](#{section_of[path]})" for path in paths)]
    parts.append(_SOURCES)
    for name, kind in sections.items():
        rows = [f"| `{path}` | {default} | {text} |" for path, default, text in _leaves(kind, name)]
        if rows:
            parts += [f"\n## {name}\n", "| Setting | Default | Meaning |", "|---|---|---|", *rows]
    parts.append(_FORMER)
    for name, kind in sections.items():
        parts += [f"| `{former}` | `{current}` |" for former, current in former_paths(kind, name).items()]
    return "\n".join(parts) + "\n"


def _leaves(kind: type[Struct], path: str) -> Iterator[tuple[str, str, str]]:
    bases = [base for base in reversed(kind.__mro__) if getattr(base, "__struct_fields__", ())]
    descriptions = {name: text for base in bases for name, text in explained(base).items()}
    for field in msgspec.structs.fields(kind):
        below = f"{path}.{field.encode_name}"
        if is_struct(field.type):
            yield from _leaves(field.type, below)
        else:
            yield below, _default_of(field), descriptions[field.name].replace("|", "\\|")


def _default_of(field: Any) -> str:
    """Format a field's default as it would be written in a configuration file."""
    if field.default is msgspec.NODEFAULT:
        return "required" if field.default_factory is msgspec.NODEFAULT else _written(field.default_factory())
    return _written(field.default)


def _written(value: Any) -> str:
    if isinstance(value, Duration):
        return f"`{value.formatted()}`"
    if value in ("", None, (), {}):
        return "none"
    return f"`{json.dumps(msgspec.to_builtins(value), ensure_ascii=False)}`".replace("|", "\\|")
