"""The commands that make a release, with its dependencies, of a package from npm or pip."""

import shlex
from typing import NamedTuple


class Recipe(NamedTuple):
    """Commands for a machine like the hosts, and the directory in which they leave the release."""

    commands: str
    release: str


def with_npm(source: str, name: str) -> Recipe:
    """Return the recipe for the package `name`. `source` is what npm installs: an archive, or a name and a version."""
    commands = f"npm install --global --prefix build {shlex.quote(source)}"
    return Recipe(commands, shlex.quote(f"build/lib/node_modules/{name}"))


def with_npm_project(source: str) -> Recipe:
    """Return the recipe for a directory that has the package in its `node_modules`."""
    return Recipe(f"npm install --prefix build {shlex.quote(source)}", "build")


def with_pip(source: str) -> Recipe:
    """Return the recipe for a wheel, or for a name and a version."""
    return Recipe(f"python3 -m venv build && build/bin/pip install --no-compile {shlex.quote(source)}", "build")
