"""What operators rely on, as sets of one-line facts about whichever source runs this file."""

import argparse
import json
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import yaml

from beehive.config import environment_names
from modules.registry import MODULES
from tests.compat.internals import internal

crd = internal("beehive.api.crd:crd")
REASONS = internal("beehive.api.reasons:REASONS")
CORE_METRICS = internal("beehive.metrics:CORE_METRICS")
sections = internal("beehive.runtime:sections")


def facts(top: Path) -> dict[str, list[str]]:
    """Topic -> facts. A later release may add facts, and must keep every released one."""
    chart = top / "configs/helm/beehive"
    scripts = tomllib.loads((top / "pyproject.toml").read_text())["project"]["scripts"]
    routes = json.loads(next(top.glob("modules/*/openapi.json")).read_bytes())["paths"]
    topics = {
        "modules": (f"{spec.name} {mode}" for spec in MODULES for mode in ("cloud", "edge") if getattr(spec, mode)),
        "settings": (
            f"{path} {variable}"
            for name, kind in sections(MODULES).items()
            for variable, path in environment_names(kind, name).items()
        ),
        "commands": (
            *scripts,
            *_click(internal("beehive_cli.root:beehive"), "beehive"),
            *_argparse(internal("modules.upgrader.tool.cli:_parser")(), "keadm"),
        ),
        "metrics": _metrics(),
        "reasons": (f"{code} {reason.phase}" for code, reason in REASONS.items()),
        "routes": (f"{method.upper()} {path}" for path, methods in routes.items() for method in methods),
        "crd": _crd(crd()),
        **{
            f"crd-{path.stem}": _crd(yaml.safe_load(path.read_text()))
            for path in top.glob("configs/crd/*.yaml")
            if path.stem != "nodeupgradejobs"
        },
        "helm-values": (
            *_keys(yaml.safe_load((chart / "values.yaml").read_text()), "values.yaml "),
            *_schema(json.loads((chart / "values.schema.json").read_bytes()), "schema "),
        ),
    }
    return {topic: sorted(set(found)) for topic, found in topics.items()}


def _click(command: click.Command, path: str) -> Iterator[str]:
    yield path
    arguments = [one for one in command.params if isinstance(one, click.Argument)]
    for one in command.params:
        names = [f"ARGUMENT{arguments.index(one) + 1}"] if one in arguments else [*one.opts, *one.secondary_opts]
        for name in names:
            yield f"{path} {name}" + ("" if getattr(one, "is_flag", False) or one in arguments else " VALUE")
            yield from (f"{path} {name} {choice}" for choice in getattr(one.type, "choices", ()))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from _click(command.get_command(context, name), f"{path} {name}")


def _argparse(parser: argparse.ArgumentParser, path: str) -> Iterator[str]:
    yield path
    for action in parser._actions:
        if isinstance(action.choices, dict):
            for name, below in action.choices.items():
                yield from _argparse(below, f"{path} {name}")
        else:
            yield from (f"{path} {name}" + " VALUE" * (action.nargs != 0) for name in action.option_strings)
            yield from (f"{path} {choice}" for choice in action.choices or ())


def _metrics() -> Iterator[str]:
    declared = internal("modules.console.papers:declared")
    for metric in (*CORE_METRICS, *(one for spec in MODULES for one in declared(spec))):
        yield f"{metric.name} {metric.kind}"
        yield from (f"{metric.name} label {label}" for label in metric.labels)


def _crd(definition: Any) -> Iterator[str]:
    spec = definition["spec"]
    yield f"scope {spec['scope']}"
    for key, value in spec["names"].items():
        yield from (f"{key} {name}" for name in (value if isinstance(value, list) else [value]))
    for version in spec["versions"]:
        name = version["name"]
        yield f"{name} served={version['served']}"
        yield from (f"{name} column {column['name']}" for column in version.get("additionalPrinterColumns", ()))
        yield from _schema(version["schema"]["openAPIV3Schema"], f"{name} ")


def _schema(schema: Any, path: str) -> Iterator[str]:
    if not isinstance(schema, dict):
        return
    yield path.strip()
    kinds = schema.get("type", [])
    yield from (f"{path} type={kind}" for kind in (kinds if isinstance(kinds, list) else [kinds]))
    yield from (f"{path} allows={value!r}" for value in schema.get("enum", ()))
    if "default" in schema:
        yield f"{path} default={schema['default']!r}"
    for name, below in schema.get("properties", {}).items():
        yield from _schema(below, f"{path}.{name}")
    yield from _schema(schema.get("items"), f"{path}[]")
    yield from _schema(schema.get("additionalProperties"), f"{path}.*")


def _keys(values: dict[str, Any], path: str) -> Iterator[str]:
    for name, value in values.items():
        yield f"{path}.{name}"
        if isinstance(value, dict):
            yield from _keys(value, f"{path}.{name}")
