"""Linux system calls that the shipped Python lacks, because it is built for a C library that predates them."""

import errno
import fcntl
import os
import platform
import signal
from pathlib import Path

_MFD_CLOEXEC = 1
_MFD_ALLOW_SEALING = 2
_F_ADD_SEALS = 1033
_F_SEAL_SHRINK = 2
_F_SEAL_GROW = 4
_F_SEAL_WRITE = 8
_MEMFD_CREATE = {"x86_64": 319, "aarch64": 279}
_SYNCFS = {"x86_64": 306, "aarch64": 267}
_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434


def memory_file(name: str) -> int:
    """Return the descriptor of a new file in memory, which can be sealed."""
    flags = _MFD_CLOEXEC | _MFD_ALLOW_SEALING
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name, flags)
    if platform.machine() not in _MEMFD_CREATE:
        raise OSError(errno.ENOSYS, f"this Python cannot create a file in memory on {platform.machine()}")
    return _call(_MEMFD_CREATE[platform.machine()], name.encode(), flags)


def seal(descriptor: int) -> None:
    """Make a file in memory unchangeable."""
    fcntl.fcntl(descriptor, _F_ADD_SEALS, _F_SEAL_WRITE | _F_SEAL_SHRINK | _F_SEAL_GROW)


def sync_file_system(path: Path | str) -> None:
    """Make everything on the file system of this path durable. That is much quicker than syncing many files singly."""
    if platform.system() != "Linux" or platform.machine() not in _SYNCFS:
        os.sync()
        return
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        _call(_SYNCFS[platform.machine()], descriptor)
    except OSError as error:
        error.filename = str(path)
        raise
    finally:
        os.close(descriptor)


def open_process(pid: int) -> int:
    """Return a descriptor that refers to this process, even if its ID is reused later."""
    return os.pidfd_open(pid) if hasattr(os, "pidfd_open") else _call(_PIDFD_OPEN, pid, 0)


def signal_process(descriptor: int, signal_number: signal.Signals) -> None:
    """Send a signal to the process that a descriptor from `open_process` refers to."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(descriptor, signal_number)
    else:
        _call(_PIDFD_SEND_SIGNAL, descriptor, signal_number, 0, 0)


def _call(*arguments: int | bytes) -> int:
    import ctypes  # noqa: PLC0415 - an idle agent does not need it

    words = (ctypes.c_long(argument) if isinstance(argument, int) else argument for argument in arguments)
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*words)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
