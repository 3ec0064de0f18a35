"""The command line that runs one of Beehive's modules in a child process."""

import sys


def module_command(module: str) -> tuple[str, ...]:
    """Return the command that runs a module of this installation, and imports nothing from the current directory.

    Python gets the option `-P`, because the users' programs that the child starts would inherit `PYTHONSAFEPATH`.
    The frozen executable never searches the current directory, and takes no options of Python.
    """
    options = ("-m",) if getattr(sys, "frozen", False) else ("-P", "-m")
    return (sys.executable, *options, module)
