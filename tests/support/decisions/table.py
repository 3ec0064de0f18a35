"""The form of a row in the table of tests/architecture/test_unknown_inputs.py."""

import tempfile
from pathlib import Path
from unittest import mock

from beehive.errors import BeehiveError

FAULTS = ("missing", "empty", "stale", "refused", "late")
LOCAL = "the host reads it at the moment of the decision"


def row(decisions, source, decide, good, otherwise="", **faults):
    """Each fault is the change to the `good` arguments. `otherwise` says why the input cannot have the others."""
    assert set(faults) <= set(FAULTS)
    assert bool(otherwise) != (len(faults) == len(FAULTS)), f"{decisions}: give each fault, or say why it cannot occur"
    return decisions.split(), source, decide, {"good": good} | {name: good | one for name, one in faults.items()}


def with_directory(decide):
    """Give a decision a directory, and return its remark or one of the errors that a step reports."""

    def run(**given):
        with tempfile.TemporaryDirectory() as directory, mock.patch("os.fsync"), mock.patch("os.sync"):
            try:
                return decide(Path(directory), **given) or ""
            except (BeehiveError, OSError) as error:
                return str(error)

    return run


def lay(root, files):
    """Write executable files. None removes one, and a Path makes a symlink. Even root cannot read a link to itself."""
    for place, content in (files or {}).items():
        path = root / place
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)
        if isinstance(content, Path):
            path.symlink_to(content)
        elif content is not None:
            path.write_text(content)
            path.chmod(0o755)
