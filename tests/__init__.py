"""Beehive's tests. README.md describes their layout."""

import tomllib
from pathlib import Path

TOP = Path(__file__).resolve().parents[1]
"""The top directory of the repository."""
VERSION = tomllib.loads((TOP / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
"""The version of the current source."""
