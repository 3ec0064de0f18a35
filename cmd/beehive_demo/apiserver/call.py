"""Parse a request's path, query parameters and body."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from beehive_demo.apiserver import status
from beehive_demo.apiserver.admission import STRICT, WARN, Options
from beehive_demo.apiserver.store import Table, Target

JSON_TYPES: Final = ("application/json", "application/yaml", "application/vnd.kubernetes.protobuf")
"""The media types listed in the error about an unknown body format. Protobuf is listed but not supported."""


def target(path: str, tables: Mapping[tuple[str, str], Table]) -> Target:
    """Resolve a path like ``/apis/coordination.k8s.io/v1/namespaces/default/leases/x``. Raise 404 if unknown."""
    parts = path.strip("/").split("/")
    prefix_length = 2 if parts[0] == "api" else 3  # api/VERSION, or apis/GROUP/VERSION
    prefix = "/".join(parts[:prefix_length])
    namespace = ""
    rest = parts[prefix_length:]
    match rest:
        case ["namespaces", namespace_in_path, plural, *below] if (prefix, plural) in tables:
            namespace = namespace_in_path
            rest = [plural, *below]
    if not 1 <= len(rest) <= 3 or not all(rest):
        raise status.no_such_path()
    plural, name, sub = (*rest, "", "")[:3]
    table = tables.get((prefix, plural))
    if table is None:
        raise status.no_such_path()
    if sub and not (sub == "status" and table.kind.has_status):
        raise status.no_such_path()
    if namespace and not table.kind.namespaced:
        raise status.no_such_path()
    if table.kind.namespaced and name and not namespace:  # Only a collection may be read across namespaces.
        raise status.no_such_path()
    return Target(table, namespace, name, sub)


class Query:
    """Typed access to a request's query parameters."""

    def __init__(self, parameters: Mapping[str, str]) -> None:
        self._parameters = parameters

    def text(self, name: str) -> str:
        """Return a parameter, or an empty string if it is absent."""
        return self._parameters.get(name, "")

    def flag(self, name: str) -> bool:
        """Return a boolean parameter. Raise 400 if it is invalid."""
        given = self.text(name)
        if given.lower() not in {"", "0", "1", "true", "false"}:
            raise status.bad_request(f'strconv.ParseBool: parsing "{given}": invalid syntax')
        return given.lower() in {"1", "true"}

    def number(self, name: str, absent: int = 0) -> int:
        """Return a non-negative integer parameter. Raise 400 if it is invalid."""
        given = self.text(name)
        if not given:
            return absent
        if not (given.isascii() and given.isdigit()) or len(given) > 18:
            raise status.bad_request(f'strconv.ParseInt: parsing "{given}": invalid syntax')
        return int(given)

    def options(self) -> Options:
        """Return the write options. Raise 422 for an unsupported value."""
        validation = self.text("fieldValidation") or WARN
        problem = self.text("dryRun") not in {"", "All"} or validation not in {STRICT, WARN, "Ignore"}
        if problem:
            rendered = f'Unsupported value: "{self.text("dryRun") or validation}"'
            raise status.StatusError(422, "Invalid", f' "" is invalid: {rendered}', {})
        return Options(validation, self.text("dryRun") == "All")


def decoded(body: bytes, media: str, accepted: Sequence[str]) -> Any:
    """Decode the body. Raise 415 for an unsupported media type, and 400 if the body cannot be parsed."""
    if (media and media not in accepted) or media.endswith("protobuf"):
        raise status.unsupported_media_type(accepted)
    try:
        return msgspec.json.decode(body)
    except msgspec.DecodeError as error:
        if media.endswith("yaml"):
            return _yaml(body)
        raise status.bad_request(f"the object provided is unrecognized: {error}") from error


def _yaml(body: bytes) -> Any:
    from msgspec import yaml  # noqa: PLC0415 - loads PyYAML, which few requests need

    try:
        return yaml.decode(body)
    except msgspec.DecodeError as error:
        raise status.bad_request(f"error decoding YAML: {error}") from error
