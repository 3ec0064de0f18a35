"""Generate the structural schemas that a CustomResourceDefinition requires from Structs.

msgspec's own JSON schema is not structural, because it has references, `anyOf` with null, and titles.
"""

import ast
import inspect
import sys
from collections.abc import Mapping
from functools import lru_cache
from itertools import pairwise
from typing import Any

import msgspec
from msgspec import Struct
from msgspec import inspect as shapes

Schema = dict[str, Any]
Rules = Mapping[type[Struct], Mapping[str, Schema]]


class Converter:
    """A converter from Structs to schemas. `of_fields` and `of_objects` add constraints that types cannot express."""

    def __init__(self, of_fields: Rules, of_objects: Mapping[type[Struct], Schema]) -> None:
        self._of_fields = of_fields
        self._of_objects = of_objects

    def struct(self, kind: type[Struct]) -> Schema:
        """Return the schema of a Struct. Fields without a default are required."""
        info = shapes.type_info(kind)
        assert isinstance(info, shapes.StructType)
        schema: Schema = {
            "type": "object",
            "properties": {field.encode_name: self._field(kind, field) for field in info.fields},
        }
        if required := [field.encode_name for field in info.fields if field.required]:
            schema["required"] = required
        return merged(schema, self._of_objects.get(kind, {}))

    def _field(self, kind: type[Struct], field: shapes.Field) -> Schema:
        schema = {"description": docstrings(kind)[field.name], **self._type(field.type)}
        if _is_declared(field.default):
            schema["default"] = field.default
        return merged(schema, self._of_fields.get(kind, {}).get(field.encode_name, {}))

    def _type(self, type_: shapes.Type) -> Schema:
        match type_:
            case shapes.UnionType(types=types):
                (inner,) = (member for member in types if not isinstance(member, shapes.NoneType))
                return self._type(inner)
            case shapes.StructType(cls=cls):
                return self.struct(cls)
            case shapes.VarTupleType(item_type=item):
                return {"type": "array", "items": self._type(item)}
            case shapes.DictType(value_type=shapes.AnyType()):
                return {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
            case shapes.DictType(value_type=value):
                return {"type": "object", "additionalProperties": self._type(value)}
        return {"type": _SCALARS[type(type_)]}


def _is_declared(default: object) -> bool:
    """Return whether a default belongs in the schema. Only booleans, integers and non-empty strings do."""
    return isinstance(default, bool | int) or (isinstance(default, str) and default != "")


def defaults(kind: type[Struct]) -> dict[str, object]:
    """Return the defaults that the schema declares, in field order."""
    return {field.encode_name: field.default for field in msgspec.structs.fields(kind) if _is_declared(field.default)}


_SCALARS: Mapping[type[shapes.Type], str] = {
    shapes.StrType: "string",
    shapes.IntType: "integer",
    shapes.BoolType: "boolean",
}


def merged(one: Schema, other: Mapping[str, Any]) -> Schema:
    """Merge two schemas recursively. `other` takes precedence, and a value of None removes the key."""
    result = dict(one)
    for key, value in other.items():
        existing = result.get(key)
        result[key] = merged(existing, value) if isinstance(existing, dict) and isinstance(value, dict) else value
    return {key: value for key, value in result.items() if value is not None}


def docstrings(kind: type[Struct]) -> dict[str, str]:
    """Return each field's docstring on one line. Raise KeyError, naming the fields, if any has none."""
    by_field = explained(kind)
    missing = [field.name for field in msgspec.structs.fields(kind) if field.name not in by_field]
    if missing:
        raise KeyError(f"{kind.__name__} does not explain {', '.join(missing)}")
    return by_field


@lru_cache
def explained(kind: type[Struct]) -> dict[str, str]:
    """Return the docstring of each field that has one, on one line. Inherited fields are included."""
    by_field: dict[str, str] = {}
    for base in reversed(kind.__mro__):
        if issubclass(base, Struct) and base is not Struct:
            by_field |= _field_docstrings(base)
    return by_field


def _field_docstrings(kind: type[Struct]) -> dict[str, str]:
    """Read the string that follows each field in the class's source, because Python keeps none of them at run time."""
    tree = ast.parse(inspect.getsource(sys.modules[kind.__module__]))
    body = next(node.body for node in tree.body if isinstance(node, ast.ClassDef) and node.name == kind.__name__)
    by_field = {}
    for statement, following in pairwise(body):
        if not isinstance(statement, ast.AnnAssign) or not isinstance(following, ast.Expr):
            continue
        if isinstance(statement.target, ast.Name):
            docstring = str(ast.literal_eval(following.value))
            by_field[statement.target.id] = " ".join(docstring.split())
    return by_field
