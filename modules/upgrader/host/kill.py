"""Ends a group of processes of another user without the right to signal everybody's (CAP_KILL)."""

import contextlib
import os
import platform
import signal
import sys

_SETRESUID = {
    "x86_64": 117, "aarch64": 147, "riscv64": 147, "loongarch64": 147, "ppc64le": 164, "s390x": 208,
}  # fmt: skip
"""Numbers of the system call (Linux's uapi/asm/unistd.h). The C library's own function is for all threads at once."""
_SETRESUID_32 = 208
"""For programs of 32 bits on arm and x86, whatever the kernel's own name is."""


def end_group(group: int, user: int | None) -> None:
    """SIGKILL for all of the group; silently when none is left. `user`: whose processes they are, None: our own.

    Raises PermissionError where we may neither signal them nor become their user.
    """
    with contextlib.suppress(ProcessLookupError):
        try:
            os.killpg(group, signal.SIGKILL)
        except PermissionError:
            if user is None:
                raise
            _as_user(group, user)


def _as_user(group: int, user: int) -> None:
    """This thread is that user for one call. Its real id stays ours, so they can't signal us meanwhile."""
    number = _SETRESUID_32 if sys.maxsize < 2**32 else _SETRESUID.get(platform.machine())
    if number is None:
        raise PermissionError(f"on {platform.machine()} processes of user {user} are ended only with CAP_KILL")
    import ctypes  # noqa: PLC0415 - for the hardened unit alone

    call = ctypes.CDLL(None, use_errno=True).syscall
    before = os.geteuid()
    if call(number, -1, user, -1):
        raise PermissionError(ctypes.get_errno(), f"user {user} cannot be taken on to end its processes")
    try:
        os.killpg(group, signal.SIGKILL)
    finally:
        call(number, -1, before, -1)
