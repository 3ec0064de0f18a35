"""The child process that applies a patch: `python -m modules.upgrader.host.patch_child MEMORY SECONDS PATCH BASE...`.

`PATCH` and each `BASE` are open file descriptors, and the result goes to stdout. The patch is untrusted input to a C++
library, so the process gives up its privileges before it reads it. It does that itself, after its imports, because an
unprivileged user may be unable to read Beehive's installation.
"""

import contextlib
import os
import resource
import signal
from collections.abc import Sequence
from pathlib import Path

from beehive.errors import RejectedError
from modules.clients.linux.sandbox import confinement

USER = 65526
"""A UID that owns nothing, next to that of the version probe."""


def confine(memory: int, seconds: int) -> None:
    """Limit this process to `memory` more bytes and to `seconds`, as a user without rights and in the sandbox."""
    with contextlib.suppress(OSError):  # If memory runs out, the kernel kills this process and not the host's service.
        Path("/proc/self/oom_score_adj").write_text("1000")
    mapped_pages = int(Path("/proc/self/statm").read_text().split()[0])
    mapped = mapped_pages * resource.getpagesize()
    signal.alarm(seconds)
    with confinement() as enter:
        if os.geteuid() == 0:
            os.setgroups([])
            os.setresgid(USER, USER, USER)
            os.setresuid(USER, USER, USER)
        limits = {
            resource.RLIMIT_AS: mapped + memory,
            resource.RLIMIT_CPU: seconds,
            resource.RLIMIT_NPROC: 0,
            resource.RLIMIT_CORE: 0,
        }
        for kind, value in limits.items():
            _soft, hard = resource.getrlimit(kind)
            allowed = value if hard == resource.RLIM_INFINITY else min(value, hard)
            resource.setrlimit(kind, (allowed, allowed))
        enter()


def main(arguments: Sequence[str]) -> int:
    """Write the patched data to stdout and return 0, or write one line to stderr and return 1."""
    import hdiffpatch  # noqa: PLC0415 - the agent imports this module for USER

    memory, seconds, patch, *bases = map(int, arguments)
    try:
        confine(memory, seconds)
        rest = memoryview(hdiffpatch.apply(b"".join([_read(base) for base in bases]), _read(patch)))
        while rest:
            written = os.write(1, rest)
            rest = rest[written:]
    except MemoryError:
        problem = f"it needs more than the {memory:,} bytes of memory that it may use"
    except (hdiffpatch.HDiffPatchError, RejectedError, OSError, ValueError, OverflowError) as error:
        problem = str(error)
    else:
        return 0
    os.write(2, f"{problem}\n".encode())
    return 1


def _read(descriptor: int) -> bytes:
    with os.fdopen(descriptor, "rb", buffering=0) as file:
        return file.readall()
