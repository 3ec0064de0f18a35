"""The oldest supported C library as a root directory, and an emulator that runs arm64 programs against it."""

import shutil
from pathlib import Path

from shipping.toolchain import ARCHITECTURES, Toolchain
from tests.support.servers.shipped import toolchain_directory

_ARM64_ELF = (
    r"\x7fELF\x02\x01\x01" + r"\x00" * 9 + r"\x02\x00\xb7\x00:"  # an executable for machine 183
    r"\xff\xff\xff\xff\xff\xff\xff\x00" + r"\xff" * 8 + r"\xfe\xff\xff\xff"  # of any OS ABI, relocatable or not
)
_REGISTER = 'mount -t binfmt_misc none "$1"; printf %s "$2" > "$1/register"; shift 2; exec "$@"'


def oldest_root(arch: str, directory: Path) -> Path:
    """Make a root directory with nothing but that C library and zlib, which every distribution has."""
    tools, architecture = Toolchain(toolchain_directory()), ARCHITECTURES[arch]
    for name in ("lib64", "proc", "dev", "tmp", "etc"):
        (directory / name).mkdir(parents=True)
    (directory / "lib").symlink_to("lib64")
    libraries = [path for path in tools.sysroot(architecture).glob("lib64/*.so.*") if path.is_file()]
    for library in (*libraries, tools.runtime(architecture) / "lib/libz.so.1"):
        shutil.copy(library, directory / "lib64")
    return directory


def emulating_arm64(directory: Path) -> tuple[str, ...]:
    """Return a command prefix under which arm64 programs and their children run. It needs Linux 6.7.

    The emulator is registered in a new user namespace, so nothing changes for the rest of the machine.
    """
    qemu = shutil.which("qemu-aarch64-static")
    assert qemu, "install the package qemu-user-static"
    (directory / "formats").mkdir(parents=True)
    libraries = f"QEMU_LD_PREFIX={oldest_root('arm64', directory / 'root')}"
    rule = f":arm64:M::{_ARM64_ELF}:{qemu}:F"
    namespace = ("unshare", "--map-root-user", "--mount")
    return (*namespace, "sh", "-euc", _REGISTER, "sh", str(directory / "formats"), rule, "env", libraries)
