"""Applies `upgrader.images.signatures`: which keys must have signed an image of a repository.

The key files are read for each check, so a key can be replaced without restarting the agent.
"""

from pathlib import Path

from beehive.errors import RejectedError
from modules.clients.images.cosign.signatures import Signers, read_keys
from modules.clients.oci.credentials import canonical
from modules.clients.oci.reference import Repository, matches, parse_repository
from modules.upgrader.config import Images

_MAX_KEY_FILE = 1024 * 1024


def requires_signature(images: Images, image: str) -> bool:
    """Return whether this host lists keys for the image's repository."""
    return any(_applies(pattern, parse_repository(image)) for pattern in images.signatures)


def signers_of(images: Images, image: str) -> tuple[Signers, ...]:
    """Return the keys of each entry that matches the image. Blocks. Raises RejectedError if a key cannot be used."""
    repository = parse_repository(image)
    required = []
    for pattern, files in images.signatures.items():
        if not _applies(pattern, repository):
            continue
        setting = f"upgrader.images.signatures[{pattern}]"
        keys = []
        for file in files:
            try:
                with Path(file).open("rb") as opened:
                    keys += read_keys(opened.read(_MAX_KEY_FILE).decode("ascii", "replace"))
            except (OSError, ValueError) as error:
                why = error.strerror if isinstance(error, OSError) else error
                raise RejectedError(f"The key {file} of {setting} cannot be used: {why}.") from None
        required.append(Signers(setting, tuple(keys)))
    return tuple(required)


def _applies(pattern: str, repository: Repository) -> bool:
    """Compare normalised names, so that another spelling of a repository does not escape its entry."""
    if pattern == "**":
        return True
    wanted = pattern if "*" in pattern else parse_repository(pattern).name
    return matches(wanted, repository.name) or matches(_canonical(wanted), _canonical(repository.name))


def _canonical(name: str) -> str:
    host, slash, path = name.partition("/")
    return f"{canonical(host)}{slash}{path}"
