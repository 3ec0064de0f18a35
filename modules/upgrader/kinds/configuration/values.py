"""Converts the text of a value to the type of its field. Errors never quote the text, which may be a secret."""

import json
import re
from typing import Any

from beehive.errors import RejectedError
from modules.upgrader.kinds.configuration.schema import ANY, Keys, element_type, fields_of, member

NULL = "null"
"""The text that removes a field."""
NUMBER = "number"
OPTION = "option"
"""The types of a field that is a fraction in the file, and of an option of K3s, which is never a map."""
BOOLEANS = dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True) | dict.fromkeys(
    ("0", "f", "F", "false", "False", "FALSE"), False
)
_RANGES = {"uint8": (0, 2**8), "uint32": (0, 2**32), "int32": (-(2**31), 2**31), "int64": (-(2**63), 2**63)}
_INTEGER = re.compile(r"[+-]?[0-9]{1,20}")
_FLOAT = re.compile(r"[+-]?(?:[0-9]{1,20}\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]{1,2})?")
_UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION_PART = re.compile(rf"((?<![0-9])[0-9]+(?:\.[0-9]*)?|\.[0-9]+)({'|'.join(_UNITS)})")
_TOKEN = re.compile(r'(?<!\\)"(?>(?:[^"\\]|\\.)*)"|.', re.DOTALL)
_MAX_DEPTH = 32


def parse(text: str, kind: str, keys: Keys, *, strict: bool) -> Any:
    """Return the value of the field at `keys`. `strict` is as for a path. Raises RejectedError."""
    text = text.strip()
    if len(keys) > _MAX_DEPTH:
        raise RejectedError("the value is nested too deeply")
    items = _items(text)
    kind = _type_for(text, items, kind)
    if kind.startswith("["):
        if items is None:
            raise RejectedError("the field is a list; write it as {a,b}")
        return [parse(item, element_type(kind), (*keys, at), strict=strict) for at, item in enumerate(items)]
    if kind.startswith("{") or fields_of(kind):
        if items is None or text[0] != "{" or any(len(_split(item, ":")) < 2 for item in items):
            raise RejectedError("the field is a map; write it as {key:value,other:value}, or name one key in the path")
        return dict(_entry(item, kind, keys, strict=strict) for item in items)
    return _by_text(text) if kind == ANY else _scalar(_unquoted(text), kind)


def _type_for(text: str, items: list[str] | None, kind: str) -> str:
    """Return the type as which to parse the text. If the field allows several types, the text's form decides."""
    if kind == OPTION:
        return ANY if items is None else "[string]"
    if kind == NUMBER:
        kind = "float" if _FLOAT.fullmatch(text) and not _INTEGER.fullmatch(text) else ANY
    if kind != ANY or items is None:
        return kind
    is_map = text.startswith("{") and bool(items) and all(map(_is_entry, items))
    return "{any}" if is_map else "[any]"


def _is_entry(item: str) -> bool:
    """Return whether an item is `key:value`, unlike `a=b:c` or a URL."""
    key, *rest = _split(item.strip(), ":")
    if not rest:
        return False
    if key.startswith('"'):
        return True
    is_url = rest[0].startswith("//")
    return "=" not in key and not is_url


def normalised(value: Any, kind: str, *, is_member: bool = False) -> Any:
    """Return a value in a form for comparing. For a member of a section, Go does not tell zero from no value."""
    if kind == ANY:
        return value
    if isinstance(value, list):
        value = [normalised(item, element_type(kind)) for item in value]
    elif isinstance(value, dict):
        fields = fields_of(kind)
        element_kind = element_type(kind)
        inner = {
            key: normalised(member, fields.get(key, element_kind), is_member=key in fields)
            for key, member in value.items()
        }
        value = {key: member for key, member in inner.items() if member is not None}
    elif kind == "duration":  # `logging.flushFrequency` also takes nanoseconds.
        nanoseconds = value if isinstance(value, int) else (seconds(value) or 0) * 1e9
        value = round(nanoseconds)
    return None if is_member and not value else value


def seconds(value: object) -> float | None:
    """Return the length of a Go duration such as `1m30s`, or None if the value is not one."""
    if not isinstance(value, str) or not value.lstrip("+-"):
        return None
    remainder = _DURATION_PART.sub("", value)
    if remainder not in ("", "+", "-"):
        return None
    total = sum(float(number) * _UNITS[unit] for number, unit in _DURATION_PART.findall(value))
    return -total if value[0] == "-" else total


def _entry(item: str, kind: str, keys: Keys, *, strict: bool) -> tuple[str, Any]:
    name, *rest = _split(item, ":")
    key = _unquoted(name.strip())
    if kind.startswith("{"):
        inner = element_type(kind)
    else:
        key, inner = member(keys, kind, key, strict=strict)
    return key, parse(":".join(rest), inner, (*keys, key), strict=strict)


def _scalar(text: str, kind: str) -> Any:
    if kind == "bool" and text not in BOOLEANS:
        raise RejectedError("the value must be true or false")
    if kind in _RANGES:
        low, high = _RANGES[kind]
        if not (_INTEGER.fullmatch(text) and low <= int(text) < high):
            raise RejectedError(f"the value must be a whole number from {low} to {high - 1}")
        return int(text)
    if kind == "float":
        if not _FLOAT.fullmatch(text):
            raise RejectedError("the value must be a number, such as 0.9")
        return float(text)
    if kind == "duration" and text != "0" and seconds(text) is None:
        raise RejectedError("the value must be a duration, such as 90s or 5m")
    return BOOLEANS[text] if kind == "bool" else text


def _by_text(text: str) -> Any:
    """Infer the type of an unknown field's value from its text. A number such as `0644` stays text."""
    if _INTEGER.fullmatch(text):
        return int(text) if str(int(text)) == text else text
    if _FLOAT.fullmatch(text):
        return float(text) if str(float(text)) == text else text
    if text in BOOLEANS and text.lower() in ("true", "false"):
        return BOOLEANS[text]
    return _unquoted(text)


def _unquoted(text: str) -> str:
    is_quoted = len(text) >= 2 and text.startswith('"') and text.endswith('"')
    if not is_quoted:
        return text
    try:
        return str(json.loads(text))
    except ValueError:  # keadm knows no escapes.
        return text[1:-1]


def _items(text: str) -> list[str] | None:
    """Return the items between braces or brackets, or None if the text has none around it."""
    if text[:1] + text[-1:] not in ("{}", "[]"):
        return None
    return [item for item in _split(text[1:-1], ",") if item.strip()]


def _split(text: str, separator: str) -> list[str]:
    """Split at each separator that is outside quotes, braces and brackets."""
    parts: list[list[str]] = [[]]
    depth = 0
    for token in _TOKEN.findall(text):
        if token in ("{", "["):
            depth += 1
        elif token in ("}", "]"):
            depth -= 1
        if token == separator and depth == 0:
            parts.append([])
        else:
            parts[-1].append(token)
    return ["".join(tokens) for tokens in parts]
