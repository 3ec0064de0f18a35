"""The request file that the agent writes atomically and that keadm reads when its unit starts."""

import contextlib
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.api.installation import Installation
from beehive.errors import ConfigError, Problem, RejectedError
from modules.upgrader.attempt.record import decode_stored, encode_stored
from modules.upgrader.config import Config, from_json, to_json
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import attempt_key, checked_version, unit_key
from modules.upgrader.kinds.configuration.plan import ConfigPlan


class Request(Struct, frozen=True, kw_only=True):
    """A request to run one attempt."""

    job: str
    uid: str
    attempt: int
    undo: bool = False
    """Whether to roll back, however far the attempt has progressed."""
    from_version: str
    to_version: str
    digest: str
    """The digest of the binary to install, as verified by the Check step."""
    tool: str = "keadm"
    """The provider, as named by the job's `upgradeTool`."""
    image: str = ""
    """The job's image, for providers that fetch it themselves."""
    revert: bool = False
    """Whether to roll back even if the attempt has succeeded."""
    from_backup: bool = False
    """Whether `to_version` is restored from its backup instead of being installed from the staged image."""
    timeout: float = 0.0
    """The job's timeout in seconds."""
    origin: Installation | None = None
    """The rollout and release that the attempt belongs to."""
    config: ConfigPlan | None = None
    """The configuration update, if the attempt is one."""
    packages: tuple[str, ...] = ()
    """The packages that install the program, or none if it is replaced as a file."""
    reboot: bool = False
    """Whether the attempt only reboots the host."""
    settings: msgspec.Raw
    """The encoded `upgrader` settings."""


def write_request(files: Files, layout: Layout, request: Request) -> None:
    """Write the request where keadm's unit reads it. Raises OSError."""
    files.directory(layout.requests)
    wrap = layout.runs_kubeadm or request.config is not None or request.reboot or bool(request.packages)
    data = encode_stored(request, wrap=wrap)
    files.replace(layout.request(unit_key(request.uid, request.attempt)), data)


def read_request(path: Path) -> tuple[Request, Config]:
    """Return the request and its settings. Raises ConfigError if the file is unreadable or invalid."""
    try:
        request = decode_stored(path.read_bytes(), Request)
        attempt_key(request.uid, request.attempt)
        checked_version(request.to_version)
        checked_version(request.from_version)
        return request, from_json(bytes(request.settings))
    except OSError as error:
        problem = f"cannot be read: {error.strerror}"
    except (msgspec.MsgspecError, ValueError) as error:
        problem = f"is not a valid keadm request: {error}"
    raise ConfigError(str(path), [Problem("file", "", problem)])


def load_request(layout: Layout, uid: str, attempt: int) -> Request | None:
    """Return the request for this attempt, or None if it is missing, unreadable or belongs to another attempt."""
    with contextlib.suppress(ConfigError, RejectedError):
        request, _ = read_request(layout.request(unit_key(uid, attempt)))
        if (request.uid, request.attempt) == (uid, attempt):
            return request
    return None


def settings_of(config: Config) -> msgspec.Raw:
    """Encode the settings for embedding in a request."""
    return msgspec.Raw(to_json(config))
