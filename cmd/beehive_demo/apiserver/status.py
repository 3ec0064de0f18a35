"""The ``Status`` objects with which a Kubernetes API server reports errors."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from beehive_demo.apiserver.kinds import Kind

Object = dict[str, Any]


class Cause(NamedTuple):
    """One validation error in one field."""

    reason: str
    """A cause type such as ``FieldValueInvalid``."""
    message: str
    field: str
    """The field's path, such as ``spec.nodeNames[3]``."""


class StatusError(Exception):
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


def bad_request(message: str) -> StatusError:
    """Build a 400 for a malformed request."""
    return StatusError(400, "BadRequest", message)


def not_found(kind: Kind, name: str) -> StatusError:
    """Build a 404 for an object that does not exist."""
    return StatusError(404, "NotFound", f'{kind.resource} "{name}" not found', named(kind, name))


def no_such_path() -> StatusError:
    """Build a 404 for a path that is not served."""
    return StatusError(404, "NotFound", "the server could not find the requested resource", {})


def already_exists(kind: Kind, name: str) -> StatusError:
    """Build a 409 for creating an object whose name is taken."""
    return StatusError(409, "AlreadyExists", f'{kind.resource} "{name}" already exists', named(kind, name))


def conflict(kind: Kind, name: str, explanation: str = "") -> StatusError:
    """Build a 409 for a failed UID or resourceVersion precondition."""
    explanation = (
        explanation or "the object has been modified; please apply your changes to the latest version and try again"
    )
    message = f'Operation cannot be fulfilled on {kind.resource} "{name}": {explanation}'
    return StatusError(409, "Conflict", message, named(kind, name))


def forbidden(kind: Kind, name: str, explanation: str) -> StatusError:
    """Build a 403 for a request that is not allowed."""
    return StatusError(403, "Forbidden", f'{kind.resource} "{name}" is forbidden: {explanation}', named(kind, name))


def invalid(kind: Kind, name: str, causes: Sequence[Cause]) -> StatusError:
    """Build a 422 that lists every violation of the schema or its rules."""
    rendered = [f"{cause.field}: {cause.message}" for cause in causes]
    listed = rendered[0] if len(rendered) == 1 else f"[{', '.join(rendered)}]"
    details = {"name": name, "group": kind.group, "kind": kind.kind, "causes": [cause._asdict() for cause in causes]}
    message = f'{kind.qualified} "{name}" is invalid: {listed}'
    return StatusError(422, "Invalid", message, {key: value for key, value in details.items() if value})


def patch_failed() -> StatusError:
    """Build a 422 for a JSON Patch operation that cannot be applied. It has a fixed message and no details."""
    return StatusError(422, "Invalid", "the server rejected our request due to an error in our request", {})


def expired(message: str) -> StatusError:
    """Build a 410 for history that has been discarded. The client must list again."""
    return StatusError(410, "Expired", message)


def too_old(requested: int, oldest: int) -> StatusError:
    """Build a 410 for a watch or list at an expired resourceVersion."""
    return expired(f"too old resource version: {requested} ({oldest})")


def too_new(requested: int, current: int) -> StatusError:
    """Build a 504 for a resourceVersion that this server has not reached."""
    message = f"Timeout: Too large resource version: {requested}, current: {current}"
    cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
    return StatusError(504, "Timeout", message, {"causes": [cause], "retryAfterSeconds": 1})


def unsupported_media_type(accepted: Sequence[str]) -> StatusError:
    """Build a 415 for a media type that the resource does not accept."""
    rendered = f"the body of the request was in an unknown format - accepted media types include: {', '.join(accepted)}"
    return StatusError(415, "UnsupportedMediaType", rendered, {})


def method_not_allowed() -> StatusError:
    """Build a 405 for a method that the path does not support."""
    return StatusError(405, "MethodNotAllowed", "the server does not allow this method on the requested resource", {})


def unauthorized() -> StatusError:
    """Build a 401 for a missing or wrong bearer token."""
    return StatusError(401, "Unauthorized", "Unauthorized")


def too_large(limit: int) -> StatusError:
    """Build a 413 for a body that is longer than ``limit`` bytes."""
    return StatusError(413, "RequestEntityTooLarge", f"Request entity too large: limit is {limit}", {})
