"""Kills another user's process group without the CAP_KILL capability."""

import contextlib
import os
import platform
import signal
import sys

_SETRESUID = {
    "x86_64": 117, "aarch64": 147, "riscv64": 147, "loongarch64": 147, "ppc64le": 164, "s390x": 208,
}  # fmt: skip
"""System call numbers from Linux's uapi/asm/unistd.h. libc's `setresuid` is not used, as it affects all threads."""
_SETRESUID_32 = 208
"""The number for 32-bit ARM and x86 processes, whatever machine name the kernel reports."""


def end_group(group: int, user: int | None) -> None:
    """Send SIGKILL to a process group if it still exists. `user` owns the processes; None means the current user.

    Raises PermissionError if this process can neither signal them nor switch to their user.
    """
    with contextlib.suppress(ProcessLookupError):
        try:
            os.killpg(group, signal.SIGKILL)
        except PermissionError:
            if user is None:
                raise
            _as_user(group, user)


def _as_user(group: int, user: int) -> None:
    """Kill the group with this thread's effective UID set to `user`.

    The real UID is unchanged, so that user's processes cannot signal this one in the meantime.
    """
    number = _SETRESUID_32 if sys.maxsize < 2**32 else _SETRESUID.get(platform.machine())
    if number is None:
        raise PermissionError(f"on {platform.machine()} processes of user {user} are ended only with CAP_KILL")
    import ctypes  # noqa: PLC0415 - needed only under the hardened unit

    call = ctypes.CDLL(None, use_errno=True).syscall
    before = os.geteuid()
    if call(number, -1, user, -1):
        raise PermissionError(ctypes.get_errno(), f"user {user} cannot be taken on to end its processes")
    try:
        os.killpg(group, signal.SIGKILL)
    finally:
        call(number, -1, before, -1)
