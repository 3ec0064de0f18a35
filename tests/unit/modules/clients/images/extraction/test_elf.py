"""Tests detecting an executable's architecture from its ELF header."""

import sys
from pathlib import Path
from typing import Literal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.errors import RejectedError
from modules.clients.images.extraction.elf import HEADER_SIZE, check_elf, machine
from tests.support.upgrader.image_builder import MACHINES, program


@pytest.mark.parametrize("architecture", MACHINES)
@pytest.mark.parametrize("host", MACHINES)
@pytest.mark.parametrize("kind", [2, 3])
def test_only_the_host_architecture_is_accepted(architecture: str, host: str, kind: int) -> None:
    head = program(architecture, kind=kind)[:HEADER_SIZE]
    if architecture == host:
        check_elf(head, "/keadm", host)
        return
    with pytest.raises(RejectedError, match=f"/keadm in the image is built for {architecture}, this host is {host}"):
        check_elf(head, "/keadm", host)


def test_architecture_variant_is_ignored() -> None:
    check_elf(program("arm"), "/keadm", "arm/v7")


def test_python_interpreter_is_recognised() -> None:
    head = Path(sys.executable).resolve().read_bytes()[:HEADER_SIZE]
    found = machine(head)
    assert found is not None
    assert found.bits == 64


@pytest.mark.parametrize(
    "head",
    [
        b"",
        b"#!/bin/sh\necho hello, I am a script",
        b"\x7fELF",
        program()[: HEADER_SIZE - 1],
        program(kind=1),
        program(kind=4),
    ],
)
def test_non_executables_are_rejected(head: bytes) -> None:
    with pytest.raises(RejectedError, match="is not an ELF executable"):
        check_elf(head, "/keadm", "amd64")


@pytest.mark.parametrize(("bits", "order"), [(1, "little"), (2, "big"), (1, "big")])
def test_word_size_and_byte_order_must_match(bits: int, order: Literal["little", "big"]) -> None:
    """x32 has the same machine number as amd64 and differs only in word size."""
    ends = (2).to_bytes(2, order) + (62).to_bytes(2, order)
    head = b"\x7fELF" + bytes([bits, {"little": 1, "big": 2}[order], 1]) + bytes(9) + ends
    with pytest.raises(RejectedError, match=r"is built for ELF machine 62 \("):
        check_elf(head, "/keadm", "amd64")


def test_unknown_architecture_is_rejected() -> None:
    with pytest.raises(RejectedError, match="Programs for mips64 cannot be recognised"):
        check_elf(program(), "/keadm", "mips64")


@given(st.binary(max_size=40))
def test_machine_handles_arbitrary_bytes(head: bytes) -> None:
    found = machine(head)
    assert found is None or head.startswith(b"\x7fELF")
