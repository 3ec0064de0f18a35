"""Reads the options of K3s and RKE2 from their configuration files and their unit's command line."""

import re
from collections.abc import Sequence
from pathlib import Path

from beehive.documents import read_yaml

_TRUE = ("y", "yes", "on", "true")
BOOLEANS = (*_TRUE, "n", "no", "off", "false")
"""The Boolean values of YAML 1.1, in lower case."""


def is_true(text: str) -> bool:
    """Return whether the text is one of YAML's ways to say true."""
    return text.lower() in _TRUE


def flag(argv: Sequence[str], *names: str) -> str:
    """Return the last value of `--name value` or `--name=value` for any of the names, or an empty string."""
    # With a NUL before each argument, one pattern finds both forms. The names are patterns too.
    command_line = "\0" + "\0".join(argv)
    any_name = "|".join(names)
    values: list[str] = re.findall(rf"\0(?:{any_name})[=\0]([^\0]*)", command_line)
    return values[-1] if values else ""


def is_on(argv: Sequence[str], name: str) -> bool:
    """Return whether a boolean flag of a Go program is true. It is given as `--name` or as `--name=value`."""
    given = [argument.partition("=") for argument in argv if argument.partition("=")[0] == name]
    return bool(given) and (not given[-1][1] or given[-1][2] in ("1", "t", "T", "true", "TRUE", "True"))


class Options:
    """The options of one installation. Flags outrank the drop-in files, and those the main file."""

    def __init__(self, config: Path | None, argv: Sequence[str] = ()) -> None:
        self._argv = argv
        self._values: dict[str, object] = {}
        if config is None:
            return
        candidates = sorted(config.with_name(f"{config.name}.d").glob("*"))
        drop_ins = [path for path in candidates if path.suffix.lower() in (".yaml", ".yml")]
        for path in (config, *drop_ins):
            document = read_yaml(path)
            if isinstance(document, dict):  # The program itself does not start with an invalid file.
                self._values |= document

    def get(self, name: str) -> str:
        """Return an option's value as text, or an empty string if it is not set."""
        value = self._values.get(name)
        return flag(self._argv, f"--{name}") or (str(value) if isinstance(value, str | int) else "")
