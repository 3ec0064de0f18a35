"""Tells the program for edge hosts, which lacks the cloud side and the operator's commands, from the whole one."""

import importlib.util
import platform

import click


def has(module: str) -> bool:
    """Return whether this program contains a Python module."""
    try:
        return importlib.util.find_spec(module) is not None
    except ModuleNotFoundError:  # Its whole package is left out.
        return False


def has_cloud() -> bool:
    """Return whether this program can run the cloud side."""
    return has("beehive_cli.job")


def not_included(feature: str) -> click.UsageError:
    """Return the error for something that only the whole program does."""
    from importlib.metadata import version  # noqa: PLC0415 - slow, and needed only here

    architecture = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return click.UsageError(
        f"this is Beehive for edge hosts, which does not include {feature}. Use the program in "
        f"beehive-{version('beehive')}-linux-{architecture}.tar.gz, or the image beehive:{version('beehive')}."
    )


def placeholder(name: str) -> click.Command:
    """Return a hidden command that says where to find the real one, whatever its arguments are."""

    def fail() -> None:
        raise not_included(f"the command {name}")

    settings = {"ignore_unknown_options": True, "allow_extra_args": True}
    return click.Command(name, settings, fail, add_help_option=False, hidden=True)
