"""Generates docs/nodeupgradejob.md, the reference of a job's fields, from the CRD's schema."""

import json
from collections.abc import Iterator

from beehive.api.crd import schema
from beehive.api.openapi import Schema

_INTRODUCTION = """\
# NodeUpgradeJob reference

A NodeUpgradeJob (`operations.kubeedge.io/v1alpha2`, short name `nuj`) is cluster-scoped. [Concepts](concepts.md)
explains how one runs, [reason codes](reasons.md) lists the results, and `configs/examples` has manifests. `make docs`
generates this page from the CRD.
"""


def page() -> str:
    """Return the page, with one table for the spec and one for the status."""
    lines = [_INTRODUCTION]
    for part in ("spec", "status"):
        lines += [f"## {part}\n", "| Field | Type | Default | Description |", "|---|---|---|---|"]
        lines += [*_rows(schema()["properties"][part], ""), ""]
    return "\n".join(lines)


def _rows(parent: Schema, prefix: str) -> Iterator[str]:
    for name, field in parent.get("properties", {}).items():
        default = f"`{json.dumps(field['default'])}`" if "default" in field else ""
        if name in parent.get("required", ()):
            default = "required"
        yield f"| `{prefix}{name}` | {_type(field)} | {default} | {field['description']} |"
        yield from _rows(field, f"{prefix}{name}.")
        yield from _rows(field.get("items", {}), f"{prefix}{name}[].")


def _type(field: Schema) -> str:
    if "items" in field:
        return f"list of {_type(field['items'])}"
    if "additionalProperties" in field:
        return f"map of {_type(field['additionalProperties'])}"
    return str(field["type"])
