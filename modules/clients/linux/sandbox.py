"""Confines a child process so that it can read and compute, but cannot write files, use sockets or signal others.

The agent's unit forbids namespaces and the demo has no privileges, so the sandbox is a seccomp allowlist, which any
process may apply to itself. The host's libseccomp (a dependency of systemd) compiles it for this architecture.

A seccomp filter cannot see paths. Where the kernel offers Landlock, that decides which files may be opened for writing
and permits `/dev/null` alone. Elsewhere the filter rejects every such open, including that of `/dev/null`.
"""

import contextlib
import ctypes
import errno
import fcntl
import functools
import os
import platform
import signal
import struct
from collections.abc import Callable, Iterator
from typing import NamedTuple

from beehive.errors import RejectedError
from modules.clients.linux import syscalls

_LIBRARY = "libseccomp.so.2"
_ALLOWED = """
    access faccessat faccessat2 stat stat64 lstat lstat64 fstat fstat64 newfstatat fstatat64 statx statfs statfs64
    fstatfs fstatfs64 readlink readlinkat getdents getdents64 getcwd chdir fchdir getxattr lgetxattr fgetxattr umask
    read readv pread64 preadv write writev lseek _llseek fadvise64 close close_range dup dup2 dup3 pipe pipe2
    poll ppoll ppoll_time64 select _newselect pselect6 pselect6_time64 eventfd eventfd2
    epoll_create epoll_create1 epoll_ctl epoll_wait epoll_pwait epoll_pwait2
    brk mmap mmap2 mremap munmap mprotect madvise mincore membarrier cacheflush riscv_flush_icache riscv_hwprobe
    clone fork vfork execve execveat wait4 waitid exit exit_group restart_syscall
    arch_prctl prctl set_tls set_thread_area set_tid_address set_robust_list rseq futex futex_time64
    rt_sigaction rt_sigprocmask rt_sigreturn rt_sigsuspend rt_sigtimedwait sigreturn sigaltstack pause alarm
    nanosleep clock_nanosleep clock_nanosleep_time64 clock_gettime clock_gettime64 clock_getres gettimeofday time times
    sched_yield sched_getaffinity getcpu getrandom uname sysinfo getrlimit ugetrlimit getrusage getpriority capget
    getpid getppid gettid getpgrp getpgid getsid getuid getuid32 geteuid geteuid32 getgid getgid32 getegid getegid32
    getgroups getgroups32 getresuid getresuid32 getresgid getresgid32
"""
"""Everything else fails with ENOSYS, which makes a C library fall back from newer calls such as `openat2`.

`setsid` and `setpgid` are absent so that no descendant can leave the process group that is killed afterwards.
"""
_FCNTL = (fcntl.F_DUPFD, fcntl.F_DUPFD_CLOEXEC, fcntl.F_GETFD, fcntl.F_SETFD, fcntl.F_GETFL, fcntl.F_SETFL)
_FIONBIO = 0x5421
"""The request that makes a descriptor non-blocking, as `F_SETFL` can. Without it, Node.js crashes when it prints."""
_RELATED = {"x86_64": ("x86_64", "x86"), "aarch64": ("aarch64", "arm")}
"""A 64-bit kernel runs both kinds of program, and this process may be of the other kind than the child."""

_ALLOW = 0x7FFF0000
_ERRNO = 0x00050000
_MASKED_EQUAL = 7
_INT = 0xFFFFFFFF
_PR_SET_SECCOMP = 22
_PR_SET_NO_NEW_PRIVS = 38
_SECCOMP_MODE_FILTER = 2
_INSTRUCTION_SIZE = 8
_LANDLOCK_CREATE = 444
_LANDLOCK_ADD_RULE = 445
_LANDLOCK_RESTRICT = 446
_LANDLOCK_WRITE_FILE = 1 << 1
_LANDLOCK_MAKE_REG = 1 << 8
_LANDLOCK_PATH_BENEATH = 1


class _Condition(NamedTuple):
    """A rule applies if one argument of the system call has this value in the bits of the mask."""

    argument_index: int
    mask: int
    value: int


class _Comparison(ctypes.Structure):
    _fields_ = (("arg", ctypes.c_uint), ("op", ctypes.c_int), ("mask", ctypes.c_uint64), ("value", ctypes.c_uint64))


class _Filter(ctypes.Structure):
    _fields_ = (("length", ctypes.c_ushort), ("instructions", ctypes.c_char_p))


@contextlib.contextmanager
def confinement() -> Iterator[Callable[[], None]]:
    """Yield a `preexec_fn` that confines the child. Raises RejectedError if no sandbox can be built on this host.

    Everything is prepared here, so between fork and exec the function only makes system calls and takes no lock.
    """
    libc = ctypes.PyDLL(None, use_errno=True)
    prctl = libc.prctl
    syscall = libc.syscall
    prctl.argtypes = (ctypes.c_int, *[ctypes.c_ulong] * 4)
    with _landlock_ruleset(libc) as ruleset:
        instructions = _compile(landlock=ruleset is not None)
        program = _Filter(len(instructions) // _INSTRUCTION_SIZE, instructions)

        def confine() -> None:
            # Each call returns 0 if it succeeds, so the first failure ends the sequence.
            if (
                prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
                or (ruleset is not None and syscall(_LANDLOCK_RESTRICT, ruleset, 0))
                or prctl(_PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, ctypes.addressof(program), 0, 0)
            ):
                raise OSError(ctypes.get_errno(), "the sandbox was rejected")

        yield confine


@contextlib.contextmanager
def _landlock_ruleset(libc: ctypes.CDLL) -> Iterator[int | None]:
    """Yield a ruleset that permits writing to `/dev/null` only, or None where Landlock is unavailable."""
    handled = struct.pack("=Q", _LANDLOCK_WRITE_FILE | _LANDLOCK_MAKE_REG)
    ruleset: int = libc.syscall(_LANDLOCK_CREATE, handled, ctypes.c_size_t(len(handled)), 0)
    if ruleset < 0:
        yield None
        return
    with contextlib.ExitStack() as opened:
        opened.callback(os.close, ruleset)
        with contextlib.suppress(OSError):  # without this rule the sandbox is only stricter
            null = os.open(os.devnull, os.O_PATH | os.O_CLOEXEC)
            opened.callback(os.close, null)
            rule = struct.pack("=Qi", _LANDLOCK_WRITE_FILE, null)
            libc.syscall(_LANDLOCK_ADD_RULE, ruleset, _LANDLOCK_PATH_BENEATH, rule, 0)
        yield ruleset


def _rules(*, landlock: bool) -> Iterator[tuple[str, int, _Condition | None]]:
    """Yield the system call, the action and the condition of each rule."""
    for name in _ALLOWED.split():
        yield name, _ALLOW, None
    # Opening a file only to read it is always allowed. Opening one for writing is left to Landlock, or else is denied.
    modifying = os.O_ACCMODE | os.O_CREAT | os.O_TRUNC
    write_action = _ALLOW if landlock else _ERRNO | errno.EACCES
    for name, flags_index in (("open", 1), ("openat", 2)):
        yield name, _ALLOW, _Condition(flags_index, mask=modifying, value=os.O_RDONLY)
        # Landlock does not see O_TMPFILE as creating a file; that flag includes O_DIRECTORY.
        for mode in (os.O_WRONLY, os.O_RDWR):
            yield name, write_action, _Condition(flags_index, mask=os.O_ACCMODE | os.O_DIRECTORY, value=mode)
    for command in _FCNTL:
        yield "fcntl", _ALLOW, _argument_is(1, command)
        yield "fcntl64", _ALLOW, _argument_is(1, command)
    yield "prlimit64", _ALLOW, _argument_is(0, 0)  # The PID 0 stands for the process itself.
    yield "tgkill", _ALLOW, _argument_is(2, signal.SIGURG)  # Go preempts its threads with it; other programs ignore it.
    # One request of `ioctl` is allowed, and all others fail with ENOTTY. A `_Condition` cannot say "is not equal", so
    # there is one rule for each bit.
    yield "ioctl", _ALLOW, _argument_is(1, _FIONBIO)
    for position in range(_INT.bit_length()):  # Every other request differs from it in some bit.
        bit = 1 << position
        yield "ioctl", _ERRNO | errno.ENOTTY, _Condition(1, mask=bit, value=~_FIONBIO & bit)
    yield "socket", _ERRNO | errno.EACCES, None


def _argument_is(index: int, value: int) -> _Condition:
    return _Condition(index, _INT, value)


@functools.cache
def _compile(*, landlock: bool) -> bytes:
    """Return the filter as BPF instructions."""
    try:
        library = ctypes.CDLL(_LIBRARY)
    except OSError as error:
        raise RejectedError(f"the sandbox needs {_LIBRARY}; install the package libseccomp2 or libseccomp") from error
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(_ERRNO | errno.ENOSYS))
    try:
        for architecture in _RELATED.get(platform.machine(), ()):
            library.seccomp_arch_add(context, library.seccomp_arch_resolve_name(architecture.encode()))
        for name, action, condition in _rules(landlock=landlock):
            number = library.seccomp_syscall_resolve_name(name.encode())
            if number == -1:  # this libseccomp predates the call, which therefore stays forbidden
                continue
            comparison = None
            if condition is not None:
                comparison = ctypes.byref(
                    _Comparison(condition.argument_index, _MASKED_EQUAL, condition.mask, condition.value)
                )
            count = 0 if condition is None else 1
            _check(library.seccomp_rule_add_array(context, action, number, count, comparison), name)
        with os.fdopen(syscalls.memory_file("seccomp"), "rb") as file:
            _check(library.seccomp_export_bpf(context, file.fileno()), "the filter")
            file.seek(0)
            return file.read()
    finally:
        library.seccomp_release(context)


def _check(result: int, subject: str) -> None:
    if result < 0:
        raise RejectedError(f"the sandbox cannot be built: {_LIBRARY} rejects {subject}: {os.strerror(-result)}")
