"""Runs the commands of a release that contact a registry, with the user's login."""

import base64
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from beehive.errors import RejectedError
from beehive_cli.image.logins import docker_key, find_login
from modules.clients.oci.reference import parse_repository, without_tag
from shipping.commands import run


def run_logged_in(name: str, command: Sequence[str | Path], directory: Path | None = None) -> str:
    """Run buildah, oras or cosign with the login for the image `name`, and return its output. Raises SystemExit."""
    with _logged_in(name) as environment:
        return run(command, environment, directory)


def digest_of(oras: Path, name: str) -> str:
    """Return the digest of a tag, or an empty string if the registry says that it has no such tag.

    Quay refuses to read a new repository until somebody has asked to push to it. So a refused lookup is repeated after
    the push of an empty artifact without a tag. A refusal never counts as a missing tag.
    """
    with _logged_in(name) as environment:

        def ask(*arguments: str) -> subprocess.CompletedProcess[str]:
            return subprocess.run([oras, *arguments], env=environment, capture_output=True, text=True, check=False)

        done = ask("resolve", name)
        if not _is_answered(done):
            done = ask("push", "--artifact-type=application/vnd.beehive.empty.v1", without_tag(name))
            if done.returncode:
                sys.exit(f"{name} can be neither looked up nor pushed. Check REGISTRY and your login.\n{done.stderr}")
            done = ask("resolve", name)
    if not _is_answered(done):
        sys.exit(f"{name} cannot be looked up. Check REGISTRY and your login.\n{done.stderr}")
    return done.stdout.strip()


def _is_answered(lookup: subprocess.CompletedProcess[str]) -> bool:
    return not lookup.returncode or lookup.stderr.rstrip().endswith(": not found")


@contextmanager
def _logged_in(name: str) -> Iterator[dict[str, str]]:
    """Yield an environment that names a private file with this one login.

    By themselves, oras does not read podman's files, and buildah does not ask Docker's credential store.
    """
    try:
        repository = parse_repository(without_tag(name))
        login = find_login(repository.address, repository.path)
    except RejectedError as error:
        sys.exit(error.reason)
    auths = {}
    if login:
        pair = base64.b64encode(f"{login.username or '<token>'}:{login.password}".encode()).decode()
        auths[docker_key(repository.address)] = {"auth": pair, "identitytoken": login.identity_token}
    in_memory = os.environ.get("XDG_RUNTIME_DIR", "")
    with tempfile.TemporaryDirectory(dir=in_memory if os.access(in_memory, os.W_OK) else None) as directory:
        file = Path(directory, "config.json")
        file.write_text(json.dumps({"auths": auths}), encoding="utf-8")
        yield {**os.environ, "DOCKER_CONFIG": directory, "REGISTRY_AUTH_FILE": str(file)}
