"""Every message type is frozen and uniquely tagged. Commands and events document what happens if they are lost."""

import importlib
import inspect
import pkgutil
from collections import Counter

import pytest

import beehive.messages
from beehive.message import Command, Event, Message, Request

NAMES_IN_TAGS = {
    "QuorumEvaluated": "MembershipJudged",
    "SendToNode": "Tell",
    "PostResult": "Answer",
    "NodeMessage": "Heard",
    "ConfirmationGiven": "OwnerSaid",
    "GetHostState": "LookAtHost",
    "GiveConfirmation": "OwnerDecides",
    "StoreRestored": "StoreSetBack",
    "ReportAck": "ReportSeen",
    "LeaseRequest": "Hello",
    "SendToCloud": "Say",
}
"""Tags are stored and sent to other releases, so they stay when a class is renamed."""
KINDS = sorted(
    {
        one
        for found in pkgutil.walk_packages(beehive.messages.__path__, "beehive.messages.")
        for one in vars(importlib.import_module(found.name)).values()
        if inspect.isclass(one) and issubclass(one, Message) and one not in (Message, Command, Event, Request)
    },
    key=lambda one: one.__name__,
)


def test_message_types_are_found() -> None:
    assert len(KINDS) > 30


@pytest.mark.parametrize("kind", KINDS, ids=lambda one: one.__name__)
class TestEachMessage:
    def test_is_frozen_keyword_only_and_untracked_by_gc(self, kind: type[Message]) -> None:
        settings = kind.__struct_config__
        assert settings.frozen
        assert not settings.gc
        assert len(inspect.signature(kind).parameters) == sum(
            one.kind is inspect.Parameter.KEYWORD_ONLY for one in inspect.signature(kind).parameters.values()
        )

    def test_tag_is_topic_and_name(self, kind: type[Message]) -> None:
        """A tag keeps the names that its file and its class had when it was released."""
        file = kind.__module__.rpartition(".")[2]
        topic = {"message": "runtime", "kubernetes": "objects"}.get(file, file)
        name = NAMES_IN_TAGS.get(kind.__name__, kind.__name__)
        kebab = "".join(f"-{letter.lower()}" if letter.isupper() else letter for letter in name).lstrip("-")
        assert kind.__struct_config__.tag == f"{topic}.{kebab}"

    def test_docstring_covers_message_loss(self, kind: type[Message]) -> None:
        text = inspect.getdoc(kind) or ""
        assert issubclass(kind, Request) or "lost" in text, text


def test_tags_are_unique() -> None:
    assert [tag for tag, count in Counter(kind.__struct_config__.tag for kind in KINDS).items() if count > 1] == []
