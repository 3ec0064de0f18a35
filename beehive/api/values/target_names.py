"""Derives a valid name for a target from that of its program or its unit."""

import re

from beehive.api.values.limits import MAX_LABEL_LENGTH


def valid_name(text: str) -> str:
    """Convert a text to a valid target name, such as `node_exporter` to `node-exporter`.

    The result is empty if the text has neither a letter nor a digit.
    """
    return re.sub(r"[^a-z0-9]+", "-", text.lower())[:MAX_LABEL_LENGTH].strip("-")


def name_advice(text: str) -> str:
    """Say what to write instead of an invalid name."""
    return f"write one like {valid_name(text) or 'kubelet'}, with at most 63 lower-case letters, digits and '-'"
