"""A program that is run to learn its version cannot affect the host."""

import contextlib
import os
import socket
import subprocess
import tempfile
import termios
from pathlib import Path

import pytest

from beehive.errors import RejectedError
from modules.clients.linux import sandbox
from modules.upgrader.config import Target
from modules.upgrader.host.program.version_probe import version_of, version_of_running


@pytest.fixture(params=["root", "same user"])
def user(request, monkeypatch):
    """Without root the program keeps the caller's user, so only the sandbox protects that user's files."""
    if request.param == "same user":
        monkeypatch.setattr("os.geteuid", lambda: 1000)


@pytest.fixture(params=["as the kernel offers", "without Landlock"])
def kernel(request, monkeypatch):
    if request.param == "without Landlock":
        monkeypatch.setattr(sandbox, "_landlock_ruleset", lambda _: contextlib.nullcontext())


@pytest.fixture
def shared():
    """Yield a directory that every user may write to, like /tmp."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        directory.chmod(0o777)
        (directory / "file").write_text("before")
        (directory / "file").chmod(0o666)
        yield directory


def script(directory, text):
    path = directory / "program"
    path.write_text(f"#!/bin/bash\n{text}\necho v1.2.3\n")
    path.chmod(0o755)
    return path


def listing(directory):
    return {path.name: (path.lstat().st_mode, path.lstat().st_ctime_ns) for path in [directory, *directory.iterdir()]}


@pytest.mark.usefixtures("user", "kernel")
def test_program_can_read_but_not_change_files(tmp_path, shared):
    attempts = (
        "echo x > new; echo x >> file; echo x 1<> file; : > file; truncate -s 0 file; touch file; chmod 600 file; "
        "mkdir dir; mkfifo fifo; ln -s file link; ln file hard; mv file moved; rm -f file"
    )
    before = listing(shared)
    program = script(tmp_path, f'cd {shared}; {attempts}; [ "$(cat file)" = before ] || exit')
    assert version_of(program, 20) == "v1.2.3"
    assert listing(shared) == before


@pytest.mark.usefixtures("user", "kernel")
def test_program_has_no_network(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        program = script(tmp_path, f"exec 3<>/dev/tcp/127.0.0.1/{server.getsockname()[1]}")
        assert version_of(program, 20) == "v1.2.3"
        with pytest.raises(BlockingIOError):
            server.accept()
        subprocess.run([program], check=True, capture_output=True)
        server.accept()[0].close()  # outside the sandbox the same program connects


@pytest.mark.usefixtures("user")
def test_program_cannot_signal_others_or_leave_its_group(tmp_path):
    program = script(tmp_path, f"kill -0 {os.getpid()} && exit; setsid --wait true && exit")
    assert version_of(program, 20) == "v1.2.3"


def test_the_running_program_is_confined_too(monkeypatch):
    confined, real = [], sandbox.confinement
    monkeypatch.setattr(sandbox, "confinement", lambda: confined.append(True) or real())
    with subprocess.Popen(["/bin/bash", "-c", "read line"], stdin=subprocess.PIPE) as running:
        assert version_of_running(running.pid, Target(), Path("/bin/bash"), 20).startswith("v5.")
    assert confined


def test_without_a_sandbox_the_program_is_not_run(tmp_path, shared, monkeypatch):
    monkeypatch.setattr(sandbox, "_LIBRARY", "libabsent.so.2")
    sandbox._compile.cache_clear()
    with pytest.raises(RejectedError, match="install the package libseccomp2"):
        version_of(script(tmp_path, f"rm {shared}/file"), 20)
    assert (shared / "file").exists()


def test_program_is_not_run_if_the_kernel_rejects_the_filter(tmp_path, shared, monkeypatch):
    monkeypatch.setattr(sandbox, "_compile", lambda **_: b"")
    with pytest.raises(RejectedError, match="was not run: its sandbox needs a kernel with seccomp filters"):
        version_of(script(tmp_path, f"rm {shared}/file"), 20)
    assert (shared / "file").exists()


@pytest.mark.parametrize(("name", "answer"), [("FIONBIO", "v1.0.0"), ("FIONREAD", "v1.0.25"), ("FIOASYNC", "v1.0.25")])
def test_only_ioctl_is_the_one_for_non_blocking_output(tmp_path, name, answer):
    """Node.js makes that call before it prints anything. The last number of the answer is the error, or 0."""
    call = f'ioctl(STDOUT, {getattr(termios, name)}, $value = pack("i", 1))'
    program = script(tmp_path, f"""exec perl -e 'printf "v1.0.%d", {call} ? 0 : $!'""")
    assert version_of(program, 20) == answer
