"""Replaces the binary through the job's `upgradeTool`: Beehive's keadm, the image's keadm, or a configured command.

An external provider runs in keadm's unit, between Beehive's backup and verification, and is rolled back in the same way
as the built-in one.
"""

import os
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from typing import IO

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.checks import IMAGE_KEADM, KEADM
from modules.upgrader.config import Provider
from modules.upgrader.host.files import digest_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import KEADM as KEADM_NAME
from modules.upgrader.host.leftovers import end_leftovers, mark
from modules.upgrader.host.lock import lent
from modules.upgrader.host.names import attempt_key
from modules.upgrader.redaction import with_last_words
from modules.upgrader.staging import load_extracted
from modules.upgrader.tool.record import Order

_KUBEEDGE = Provider(
    run=("{keadm}", "upgrade", "edge", "--force", "--toVersion", "{version}", "--image", "{image}"),
)
"""The command line of KubeEdge's keadm. `--image` is omitted if the job names no image."""
_ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "LANG": "C.UTF-8",
    "HOME": "/root",
}
_TAIL = 16 * 1024


def is_ours(order: Order) -> bool:
    """Return whether Beehive's keadm replaces the binary itself."""
    return order.tool == KEADM


def replace_program(host: Host, order: Order) -> Order:
    """Install the new binary and return the plan updated with its digest. Raises RejectedError or OSError."""
    if is_ours(order):
        host.program.swap(host.layout.artefact(order.to_version), order.to_version, like_installed=True)
        found, blame = host.program.digest(), "what was written; the disk is faulty"
    else:
        _have_it_replaced(host, order)
        host.files.sync_all()  # The binary must be durable before the record says it is installed.
        found, blame = host.program.digest(), "the program of the image that was checked"
        if found == order.old_digest != order.new_digest:
            raise RejectedError(f"{order.tool} ended well and replaced nothing")
    if order.new_digest and found != order.new_digest:
        raise RejectedError(f"{host.layout.executable} is not {blame}")
    return replace(order, new_digest=found)


def _have_it_replaced(host: Host, order: Order) -> None:
    """Run an external provider to completion. Raises RejectedError with its last line of output if it fails."""
    provider = _KUBEEDGE if order.tool == IMAGE_KEADM else host.config.providers.get(order.tool)
    if provider is None:
        raise RejectedError(f"upgradeTool {order.tool!r} is not known on this host any more")
    if provider.image:
        _check_keadm(host, order)
    argv = argv_of(provider, _places(host, order))
    with lent(host.layout.lock):  # KubeEdge's keadm does not run while the lock file exists.
        _run(host, order, argv, provider.timeout)


def argv_of(provider: Provider, places: Mapping[str, str]) -> tuple[str, ...]:
    """Return the provider's arguments with placeholders substituted. A flag whose value is empty is omitted."""
    words: list[str] = []
    for word in provider.run:
        filled = _filled(word, places)
        if filled or not word:
            words.append(filled)
        elif words and words[-1].startswith("--"):
            words.pop()
    return tuple(words)


def _filled(word: str, places: Mapping[str, str]) -> str:
    """Substitute placeholders in a single pass, so that values from a job are never treated as templates."""
    parts = word.split("{")
    filled = [parts[0]]
    for part in parts[1:]:
        name, closed, rest = part.partition("}")
        filled.append(f"{places[name]}{rest}" if closed and name in places else f"{{{part}")
    return "".join(filled)


def _places(host: Host, order: Order) -> dict[str, str]:
    layout = host.layout
    return {
        "version": order.to_version,
        "image": order.image,
        "keadm": str(layout.upgrade(order.to_version) / KEADM_NAME),
        "program": str(layout.artefact(order.to_version)),
        "executable": str(layout.executable),
        "config": str(layout.config or ""),
        "root": str(layout.root),
    }


def _check_keadm(host: Host, order: Order) -> None:
    """Verify the staged keadm's digest before it is run as root. Raises RejectedError on a mismatch."""
    extracted = load_extracted(host.layout, order.to_version)
    place = host.layout.upgrade(order.to_version) / KEADM_NAME
    if extracted is None or not extracted.keadm or digest_of(place) != extracted.keadm:
        raise RejectedError(f"{place} is not the keadm of the image that was checked; start the upgrade anew")


def end_provider(host: Host, order: Order) -> str:
    """Kill a provider's remaining processes, so they cannot interfere, and sync their writes to disk.

    Returns an error message if processes may remain, and otherwise an empty string.
    """
    if is_ours(order):
        return ""
    try:
        end_leftovers(_key(host, order))
    except RejectedError as refusal:
        return refusal.reason
    except OSError as error:  # Old kernels do not support pidfd.
        return f"what {order.tool} started may still run, and cannot be looked for: {error.strerror}"
    finally:
        host.files.sync_all()
    return ""


def _key(host: Host, order: Order) -> str:
    """Return the process marker. It includes the root, as hosts simulated on one machine share the attempt key."""
    return f"{attempt_key(order.uid, order.attempt)}:{host.layout.root}"


def _run(host: Host, order: Order, argv: tuple[str, ...], timeout: float) -> None:
    name = order.tool
    with tempfile.TemporaryFile() as said:
        try:
            child = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=said,
                stderr=subprocess.STDOUT,
                cwd="/",
                env=_ENVIRONMENT | mark(_key(host, order)),
                process_group=0,
            )
        except OSError as error:
            raise RejectedError(f"{name}: {argv[0]} cannot be run: {error.strerror}") from error
        if how := _failure(child, timeout):
            if stuck := end_provider(host, order):
                how = f"{how}; {stuck}"
            raise RejectedError(with_last_words(f"{name} {how}", _tail(said)))


def _failure(child: "subprocess.Popen[bytes]", timeout: float) -> str:
    """Wait for the provider, killing it on timeout. Describe the failure, or return an empty string on success."""
    try:
        code = child.wait(timeout)
    except subprocess.TimeoutExpired:
        os.killpg(child.pid, signal.SIGKILL)
        child.wait()
        return f"had not ended after {timeout:g} s"
    if code < 0:
        return f"was ended by {signal.Signals(-code).name}"
    return f"exited with code {code}" if code else ""


def _tail(said: IO[bytes]) -> list[str]:
    size = said.seek(0, os.SEEK_END)
    said.seek(max(0, size - _TAIL))
    return said.read().decode("utf-8", "replace").splitlines()[-20:]
