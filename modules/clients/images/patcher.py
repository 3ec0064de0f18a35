"""Rebuilds a layer from a patch and files of this host, in a child process. The functions block."""

import contextlib
import hashlib
import os
import selectors
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Final

import modules
from beehive.errors import RejectedError
from beehive.interpreter import module_command
from modules.clients.images.delta import Patch
from modules.clients.images.extraction.unpack import Checkpoint
from modules.clients.images.request import MIB, Limits
from modules.clients.linux import resources
from modules.clients.linux.kill import kill_group, signal_name
from modules.clients.oci.files import Extent, open_extent

_CHILD: Final = "modules.upgrader.host.patch_child"
_TIMEOUT: Final = 120
_WORKING_MEMORY: Final = 96 * MIB
"""What the library needs for decompressing a patch, besides its input and output."""
_MAX_ERROR: Final = 200
_POLL: Final = 0.2


def memory_needed(patch: Patch, bases: Sequence[Path]) -> int:
    """Return the child's memory limit. The library holds the base, the patch and two copies of the result."""
    base = sum(file.stat().st_size for file in bases)
    while_joining = 2 * base if len(bases) > 1 else 0  # Several files exist both singly and joined for a moment.
    # `patch.size` is the size of the rebuilt layer, and `patch.blob.size` is that of the patch itself.
    while_patching = base + 2 * patch.size
    return max(while_joining, while_patching) + patch.blob.size + _WORKING_MEMORY


def check_room(patch: Patch, bases: Sequence[Path], work: Path, pending: int, limits: Limits) -> None:
    """Raise RejectedError if this host cannot afford to apply the patch. `pending` bytes are still to be extracted."""
    needed = memory_needed(patch, bases)
    if needed > limits.patch_memory:
        raise RejectedError(
            f"Applying it needs {needed // MIB} MiB of memory, more than upgrader.images.deltaMemoryBytes allows."
        )
    available = resources.mem_available()
    if needed > available:
        raise RejectedError(f"Applying it needs {needed // MIB} MiB of memory, and {available // MIB} MiB are free.")
    # The patch is stored twice, as the download and as the child's copy. So is the layer, once whole and once as
    # extracted files.
    space = 2 * (patch.blob.size + patch.size) + pending
    free = resources.disk_free(work) - limits.reserve
    if space > free:
        raise RejectedError(f"Applying it needs {space // MIB} MiB in {work}, and {max(0, free) // MIB} MiB are free.")


def rebuild(patch: Patch, source: Extent, bases: Sequence[Path], to: Path, checkpoint: Checkpoint) -> Extent:
    """Write the uncompressed layer to `to` and verify it against its `diff_id`. Raises RejectedError or OSError."""
    with contextlib.ExitStack() as on_error:
        on_error.callback(to.unlink, missing_ok=True)
        with contextlib.ExitStack() as opened:
            copy = opened.enter_context(tempfile.TemporaryFile(dir=to.parent))
            inputs = [_copy(source, copy), *(opened.enter_context(base.open("rb")) for base in bases)]
            output = opened.enter_context(to.open("wb"))
            digest = _run(memory_needed(patch, bases), inputs, output, patch.size, checkpoint)
        if digest != patch.diff_id:
            raise RejectedError(f"The patch gives a layer with the digest {digest[:19]}, not {patch.diff_id[:19]}.")
        on_error.pop_all()
    return Extent(to, 0, to.stat().st_size)


def _copy(source: Extent, file: IO[bytes]) -> IO[bytes]:
    """Return the patch in a file of its own, because it may be a part of an archive."""
    with open_extent(source) as read:
        while data := read(MIB):
            file.write(data)
    file.seek(0)
    return file


def _run(memory: int, inputs: Sequence[IO[bytes]], output: IO[bytes], size: int, checkpoint: Checkpoint) -> str:
    """Run the child, copy what it prints to `output`, and return the digest of that."""
    from modules.clients.images.patch_child import USER  # noqa: PLC0415 - loads ctypes

    descriptors = [file.fileno() for file in inputs]
    kept = {name: os.environ[name] for name in ("TMPDIR", "LD_LIBRARY_PATH") if name in os.environ}
    with tempfile.TemporaryFile() as errors:
        child = subprocess.Popen(
            [*module_command(_CHILD), *map(str, (memory, _TIMEOUT, *descriptors))],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            cwd="/",
            env={**kept, "PYTHONPATH": str(Path(modules.__file__).parents[1]), "PYTHONDONTWRITEBYTECODE": "1"},
            pass_fds=descriptors,
            start_new_session=True,
        )
        assert child.stdout is not None
        try:
            digest = _receive(child.stdout, output, size, checkpoint)
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.wait(10)
        finally:
            child.stdout.close()
            if child.poll() is None:
                kill_group(child.pid, USER if os.geteuid() == 0 else None)
                child.wait()
        if child.returncode < 0:
            raise RejectedError(f"The process that applies the patch was killed by {signal_name(-child.returncode)}.")
        if child.returncode:
            cause = _last_line(errors).rstrip(".") or f"exit code {child.returncode}"
            raise RejectedError(f"The patch cannot be applied: {cause}.")
    return digest


def _last_line(file: IO[bytes]) -> str:
    size = file.seek(0, os.SEEK_END)
    file.seek(max(0, size - _MAX_ERROR))
    return file.read(_MAX_ERROR).decode(errors="replace").strip().rpartition("\n")[2]


def _receive(pipe: IO[bytes], output: IO[bytes], size: int, checkpoint: Checkpoint) -> str:
    """Copy at most `size` bytes from the pipe to `output` within the timeout, and return their digest."""
    received = 0
    digest = hashlib.sha256()
    deadline = time.monotonic() + _TIMEOUT
    checked_at = 0.0
    with selectors.DefaultSelector() as selector:
        selector.register(pipe, selectors.EVENT_READ)
        while (now := time.monotonic()) < deadline:
            if now > checked_at + _POLL:
                checkpoint()
                checked_at = now
            if not selector.select(_POLL):
                continue
            data = os.read(pipe.fileno(), MIB)
            if not data:
                return f"sha256:{digest.hexdigest()}"
            received += len(data)
            if received > size:
                raise RejectedError("The patch gives a larger layer than the delta announces.")
            digest.update(data)
            output.write(data)
    raise RejectedError(f"Applying the patch took more than {_TIMEOUT} s.")
