"""Checks from its ELF header that a file is an executable for this machine.

Tags that point to the wrong architecture have taken down real nodes, so this is checked before the host is changed.
"""

import contextlib
import platform
from pathlib import Path
from typing import Final, Literal, NamedTuple

from beehive.errors import RejectedError
from modules.clients.oci.manifest import architecture_of

HEADER_SIZE: Final = 20
_MAGIC: Final = b"\x7fELF"
_PROGRAM_TYPES: Final = (2, 3)  # ET_EXEC, ET_DYN (position independent)
_BITS: Final = {1: 32, 2: 64}
_ORDERS: Final[dict[int, Literal["little", "big"]]] = {1: "little", 2: "big"}
# The positions of these fields in the header.
_EI_CLASS: Final = 4
_EI_DATA: Final = 5
_E_TYPE: Final = slice(16, 18)
_E_MACHINE: Final = slice(18, 20)


class Machine(NamedTuple):
    """The three ELF header fields that identify the processor architecture."""

    bits: int
    order: str
    number: int
    """`e_machine`."""


_MACHINES: Final[dict[str, Machine]] = {
    "386": Machine(32, "little", 3),
    "amd64": Machine(64, "little", 62),
    "arm": Machine(32, "little", 40),
    "arm64": Machine(64, "little", 183),
    "loong64": Machine(64, "little", 258),
    "ppc64le": Machine(64, "little", 21),
    "riscv64": Machine(64, "little", 243),
    "s390x": Machine(64, "big", 22),
}


def machine(header: bytes) -> Machine | None:
    """Return the architecture from a file's first 20 bytes, or None if it is not an ELF executable."""
    if len(header) < HEADER_SIZE or not header.startswith(_MAGIC):
        return None
    bits = _BITS.get(header[_EI_CLASS])
    order = _ORDERS.get(header[_EI_DATA])
    if bits is None or order is None:
        return None
    kind = int.from_bytes(header[_E_TYPE], order)
    number = int.from_bytes(header[_E_MACHINE], order)
    return Machine(bits, order, number) if kind in _PROGRAM_TYPES else None


def architecture_in(header: bytes) -> str | None:
    """Return the OCI architecture, without a variant, or None if the file is not an ELF executable."""
    built_for = machine(header)
    return None if built_for is None else _name(built_for)


def check_elf(header: bytes, path: str, architecture: str) -> None:
    """Raise RejectedError unless the header matches `architecture`, an OCI name such as `arm/v7`."""
    wanted = _MACHINES.get(architecture.partition("/")[0])
    if wanted is None:
        raise RejectedError(f"Programs for {architecture} cannot be recognised; set this file's check to 'any'.")
    built_for = machine(header)
    if built_for is None:
        raise RejectedError(f"{path} in the image is not an ELF executable; it cannot run on this host.")
    if built_for != wanted:
        raise RejectedError(f"{path} in the image is built for {_name(built_for)}, this host is {architecture}.")


def host_architecture(shell: Path = Path("/bin/sh")) -> str:
    """Return the OCI architecture of this host's programs. A 64-bit kernel may run a 32-bit distribution."""
    built_for = None
    with contextlib.suppress(OSError), shell.open("rb") as file:
        built_for = machine(file.read(HEADER_SIZE))
    if built_for not in _MACHINES.values() or built_for is None:
        return architecture_of(platform.machine())
    if built_for == _MACHINES["arm"]:
        return "arm/v6" if platform.machine() == "armv6l" else "arm/v7"
    return _name(built_for)


def _name(built_for: Machine) -> str:
    known = (name for name, machine_ in _MACHINES.items() if machine_ == built_for)
    return next(known, f"ELF machine {built_for.number} ({built_for.bits} bit, {built_for.order}-endian)")
