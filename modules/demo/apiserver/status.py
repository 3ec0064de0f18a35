"""The ``Status`` objects with which a Kubernetes API server reports errors."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from modules.demo.apiserver.kinds import Kind

Object = dict[str, Any]


class Cause(NamedTuple):
    """One validation error in one field."""

    reason: str
    """A cause type such as ``FieldValueInvalid``."""
    message: str
    field: str
    """The field's path, such as ``spec.nodeNames[3]``."""


class Refusal(Exception):  # noqa: N818 - an API response, not an internal error
    """An exception that is sent to the client as a failure ``Status``."""

    def __init__(self, code: int, reason: str, message: str, details: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details

    def body(self) -> Object:
        """Return the ``Status`` object to send."""
        status = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": self.message}
        if self.reason:
            status["reason"] = self.reason
        if self.details is not None:
            status["details"] = dict(self.details)
        return {**status, "code": self.code}

    @property
    def headers(self) -> dict[str, str]:
        """The ``Retry-After`` header, if the details specify a delay."""
        seconds = (self.details or {}).get("retryAfterSeconds")
        return {"Retry-After": str(seconds)} if seconds else {}


def named(kind: Kind, name: str) -> Object:
    """Return the Status details that identify one object."""
    details = {"name": name, "group": kind.group, "kind": kind.plural}
    return {key: value for key, value in details.items() if value}


def bad_request(message: str) -> Refusal:
    """Build a 400 for a malformed request."""
    return Refusal(400, "BadRequest", message)


def not_found(kind: Kind, name: str) -> Refusal:
    """Build a 404 for an object that does not exist."""
    return Refusal(404, "NotFound", f'{kind.resource} "{name}" not found', named(kind, name))


def no_such_path() -> Refusal:
    """Build a 404 for a path that is not served."""
    return Refusal(404, "NotFound", "the server could not find the requested resource", {})


def already_exists(kind: Kind, name: str) -> Refusal:
    """Build a 409 for creating an object whose name is taken."""
    return Refusal(409, "AlreadyExists", f'{kind.resource} "{name}" already exists', named(kind, name))


def conflict(kind: Kind, name: str, why: str = "") -> Refusal:
    """Build a 409 for a failed UID or resourceVersion precondition."""
    why = why or "the object has been modified; please apply your changes to the latest version and try again"
    message = f'Operation cannot be fulfilled on {kind.resource} "{name}": {why}'
    return Refusal(409, "Conflict", message, named(kind, name))


def forbidden(kind: Kind, name: str, why: str) -> Refusal:
    """Build a 403 for a request that is not allowed."""
    return Refusal(403, "Forbidden", f'{kind.resource} "{name}" is forbidden: {why}', named(kind, name))


def invalid(kind: Kind, name: str, causes: Sequence[Cause]) -> Refusal:
    """Build a 422 that lists every violation of the schema or its rules."""
    told = [f"{cause.field}: {cause.message}" for cause in causes]
    listed = told[0] if len(told) == 1 else f"[{', '.join(told)}]"
    details = {"name": name, "group": kind.group, "kind": kind.kind, "causes": [cause._asdict() for cause in causes]}
    message = f'{kind.qualified} "{name}" is invalid: {listed}'
    return Refusal(422, "Invalid", message, {key: value for key, value in details.items() if value})


def patch_failed() -> Refusal:
    """Build a 422 for a JSON Patch operation that cannot be applied. It has a fixed message and no details."""
    return Refusal(422, "Invalid", "the server rejected our request due to an error in our request", {})


def expired(message: str) -> Refusal:
    """Build a 410 for history that has been discarded. The client must list again."""
    return Refusal(410, "Expired", message)


def too_old(asked: int, oldest: int) -> Refusal:
    """Build a 410 for a watch or list at an expired resourceVersion."""
    return expired(f"too old resource version: {asked} ({oldest})")


def too_new(asked: int, current: int) -> Refusal:
    """Build a 504 for a resourceVersion that this server has not reached."""
    message = f"Timeout: Too large resource version: {asked}, current: {current}"
    cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
    return Refusal(504, "Timeout", message, {"causes": [cause], "retryAfterSeconds": 1})


def unsupported_media_type(accepted: Sequence[str]) -> Refusal:
    """Build a 415 for a media type that the resource does not accept."""
    told = f"the body of the request was in an unknown format - accepted media types include: {', '.join(accepted)}"
    return Refusal(415, "UnsupportedMediaType", told, {})


def method_not_allowed() -> Refusal:
    """Build a 405 for a method that the path does not support."""
    return Refusal(405, "MethodNotAllowed", "the server does not allow this method on the requested resource", {})


def unauthorized() -> Refusal:
    """Build a 401 for a missing or wrong bearer token."""
    return Refusal(401, "Unauthorized", "Unauthorized")


def too_large(limit: int) -> Refusal:
    """Build a 413 for a body that is longer than ``limit`` bytes."""
    return Refusal(413, "RequestEntityTooLarge", f"Request entity too large: limit is {limit}", {})
