"""What the cloud records about agents that it cannot serve."""

from collections.abc import Mapping, Sequence
from enum import StrEnum

import msgspec
from msgspec import Struct

CONFIG_MAP = "beehive-notifier"
STRAYS_KEY = "strays"
"""The key of the list of `Stray` in that ConfigMap's data."""


class ConnectionReason(StrEnum):
    """The reasons of a Node's condition `BeehiveAgentConnected`."""

    CONNECTED = "Connected"
    DUPLICATE = "DuplicateIdentity"
    """Two hosts connect under the Node's name."""
    NOT_CONNECTED = "NotConnected"
    AWAY = "AgentAway"
    """The Node has been Ready while its agent was overdue. That stays true when the host is switched off."""
    REFUSED = "Refused"


class Stray(Struct, frozen=True):
    """An agent that is connected under a name which no Node has."""

    name: str
    since: int


def decode_strays(data: Mapping[str, str]) -> list[Stray]:
    """Return the agents in the ConfigMap's data. Raise ValueError if the list is damaged."""
    try:
        return msgspec.json.decode(data.get(STRAYS_KEY) or "[]", type=list[Stray])
    except (msgspec.MsgspecError, RecursionError) as error:
        raise ValueError(f"the key {STRAYS_KEY} of ConfigMap {CONFIG_MAP} is damaged: {error}") from None


def encode_strays(strays: Sequence[Stray]) -> dict[str, str]:
    return {STRAYS_KEY: msgspec.json.encode(strays).decode()}
