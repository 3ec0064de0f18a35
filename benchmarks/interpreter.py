"""Run this checkout on the Python that Beehive ships with, which differs from the developer's in speed and memory."""

from tests import TOP
from tests.support.hosts import python


def shipped_python() -> list[str]:
    """Return the command that starts that Python. Its first use installs it."""
    return ["env", f"PYTHONPATH={TOP}:{TOP / 'cmd'}", str(python.installation() / "bin/python3")]
