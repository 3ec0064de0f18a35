"""Lets a test change files as part of an upgrade. A later change of the settings would count as an edit by hand."""

import contextlib
from collections.abc import Callable, Iterator

import pytest

from modules.upgrader.kinds.program.change import ProgramChange


@contextlib.contextmanager
def migrating(write: Callable[[], object]) -> Iterator[None]:
    """Call `write` when an upgrade has replaced the program, which is when a package or a hook would write."""
    apply = ProgramChange.apply
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ProgramChange, "apply", lambda change: (apply(change), write()))
        yield
