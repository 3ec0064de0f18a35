"""Converts the settings in a request for keadm, as decoded JSON, from the form of releases up to 0.9.0."""

import contextlib
from typing import Any

import msgspec

_ADDITIONS = "targetAdditions"
"""The prefix of the sections that had, by target, those of its keys that a still earlier keadm would refuse."""


def convert_settings(settings: dict[str, Any]) -> None:
    """Give each setting its present name and place. Raises msgspec.ValidationError."""
    cloud = settings.get("cloud")
    if isinstance(cloud, dict) and "patience" in cloud:
        cloud["timeout"] = cloud.pop("patience")
    for section, by_target in settings.items():
        if not section.startswith(_ADDITIONS):
            continue
        for name, added in msgspec.convert(by_target, dict[str, dict[str, Any]]).items():
            with contextlib.suppress(KeyError, TypeError):  # The caller reports what is wrong with `targets`.
                settings["targets"][name] |= added
