"""The system calls work with this Python's functions, and without them as in the shipped one."""

import os
import signal
import subprocess

import pytest

from modules.clients.linux import syscalls


@pytest.fixture(autouse=True, params=["with Python's functions", "without them"])
def python(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "without them":
        for module, name in ((os, "memfd_create"), (os, "pidfd_open"), (signal, "pidfd_send_signal")):
            monkeypatch.delattr(module, name, raising=False)


def test_sealed_file_keeps_its_content_and_is_not_inherited() -> None:
    with os.fdopen(syscalls.memory_file("test"), "wb", buffering=0) as file:
        file.write(b"kept")
        syscalls.seal(file.fileno())
        with pytest.raises(PermissionError):
            file.write(b"more")
        assert (os.pread(file.fileno(), 10, 0), os.get_inheritable(file.fileno())) == (b"kept", False)


def test_process_is_signalled_until_it_is_gone() -> None:
    with subprocess.Popen(["sleep", "60"]) as child:
        handle = syscalls.open_process(child.pid)
        syscalls.signal_process(handle, signal.SIGTERM)
    assert child.returncode == -signal.SIGTERM
    with pytest.raises(ProcessLookupError):
        syscalls.signal_process(handle, signal.SIGTERM)
    os.close(handle)
