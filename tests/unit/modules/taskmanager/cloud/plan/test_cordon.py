"""The Node patches for cordoning and uncordoning, and their effect on `unschedulable` and the annotations."""

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.nodes.node import CORDON, HISTORY, KEEP_CORDONED, Cordon, Node, has_cordon
from beehive_demo.apiserver.patch_json import apply
from modules.taskmanager.cloud.features.cordon.rules import Change, Patch, late_history, patch_of
from modules.taskmanager.cloud.rules.ownership import Owner, cordon_of, is_applied
from tests.support.fakes.jobs import NEW, OLD, a_node

OWNER = Owner(job="north", uid="uid-north", attempt=1, from_version=OLD)
SOUTH = Owner(job="south", uid="uid-south", attempt=1, from_version=NEW)
WON = Change(OLD, NEW)


def patched(node: Node, operations: Patch) -> Node:
    """Apply a patch as the API server would. A false `unschedulable` is absent from the JSON."""
    plain: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(node))
    changed = apply(plain, msgspec.json.decode(msgspec.json.encode(operations)))
    return msgspec.convert(changed, Node)


def cordoned(node: Node, owner: Owner = OWNER) -> Node:
    return patched(node, patch_of(node, owner, None))


def history(node: Node) -> str:
    return (node.metadata.annotations or {}).get(HISTORY, "")


def test_cordon_records_the_job_and_previous_state() -> None:
    node = cordoned(a_node("a"))
    assert node.spec.unschedulable
    held = cordon_of(node)
    assert held == Cordon(job="north", uid="uid-north", attempt=1, was_unschedulable=False, from_version=OLD)
    assert is_applied(node, OWNER)
    assert not is_applied(node, SOUTH)
    assert patch_of(node, OWNER, None) == (), "once"


def test_uncordon_restores_and_adds_history_in_one_patch() -> None:
    before = a_node("a", annotations={"kept": "x"})
    node = cordoned(before)
    after = patched(node, patch_of(node, None, WON))
    assert after.spec == before.spec
    assert after.metadata.annotations == {"kept": "x", HISTORY: f"{OLD}->{NEW}"}
    assert patch_of(after, None, WON) == (), "once"


def test_failure_leaves_no_history() -> None:
    node = cordoned(a_node("a"))
    after = patched(node, patch_of(node, None, None))
    assert (after.spec.unschedulable, history(after), has_cordon(after)) == (False, "", False)


def test_existing_cordon_is_kept() -> None:
    node = cordoned(a_node("a", cordoned=True))
    assert node.spec.unschedulable
    after = patched(node, patch_of(node, None, None))
    assert (after.spec.unschedulable, has_cordon(after)) == (True, False)


def test_uncordon_during_the_job_is_respected() -> None:
    node = cordoned(a_node("a"))
    opened = msgspec.structs.replace(node, spec=msgspec.structs.replace(node.spec, unschedulable=False))
    assert is_applied(opened, OWNER)
    assert [one.path for one in patch_of(opened, OWNER, None)] == ["/metadata/annotations/beehive~1cordon"]
    assert not patched(opened, patch_of(opened, None, None)).spec.unschedulable


def test_manual_uncordon_of_an_existing_cordon_is_respected() -> None:
    node = cordoned(a_node("a", cordoned=True))
    opened = msgspec.structs.replace(node, spec=msgspec.structs.replace(node.spec, unschedulable=False))
    assert not patched(opened, patch_of(opened, None, None)).spec.unschedulable


def test_keep_cordoned_is_respected() -> None:
    node = cordoned(a_node("a", annotations={KEEP_CORDONED: ""}))
    after = patched(node, patch_of(node, None, WON))
    assert (after.spec.unschedulable, has_cordon(after), history(after)) == (True, False, f"{OLD}->{NEW}")


def test_node_without_annotations_can_be_patched() -> None:
    bare = a_node("a", annotations=None)
    node = cordoned(bare)
    assert is_applied(node, OWNER)
    assert late_history(bare, WON)[0].value == {}
    assert history(patched(bare, late_history(bare, WON))) == f"{OLD}->{NEW}"


def test_next_attempt_inherits_the_original_state() -> None:
    node = cordoned(a_node("a"))
    again = Owner(job="north", uid="uid-north", attempt=2, from_version=OLD)
    taken = patched(node, patch_of(node, again, None))
    assert is_applied(taken, again)
    assert not patched(taken, patch_of(taken, None, None)).spec.unschedulable


def test_next_job_takes_over_and_records_the_success() -> None:
    node = cordoned(a_node("a"))
    taken = patched(node, patch_of(node, SOUTH, WON))
    assert (is_applied(taken, SOUTH), history(taken)) == (True, f"{OLD}->{NEW}")
    assert not patched(taken, patch_of(taken, None, None)).spec.unschedulable


def test_next_job_cordons_an_uncordoned_node_again() -> None:
    node = cordoned(a_node("a", cordoned=True))
    opened = msgspec.structs.replace(node, spec=msgspec.structs.replace(node.spec, unschedulable=False))
    taken = cordoned(opened, SOUTH)
    assert taken.spec.unschedulable
    assert not patched(taken, patch_of(taken, None, None)).spec.unschedulable


@pytest.mark.parametrize(
    "text", ["", "{}", "not json", '{"job":1}', "\ud800", '{"uid":"x","attempt":99999999999999999999}']
)
def test_invalid_annotation_is_removed_and_the_flag_kept(text: str) -> None:
    node = a_node("a", cordoned=True, annotations={CORDON: text})
    assert cordon_of(node) is None
    assert has_cordon(node)
    operations = patch_of(node, None, None)
    assert [(one.op, one.path) for one in operations] == [("remove", "/metadata/annotations/beehive~1cordon")]


def test_deleted_node_has_nothing_to_cordon() -> None:
    assert is_applied(None, OWNER)


def test_history_keeps_ten_items() -> None:
    node = a_node("a", annotations={HISTORY: ";".join(f"v{n}->v{n + 1}" for n in range(12))})
    found = history(patched(node, late_history(node, WON))).split(";")
    assert (len(found), found[-1], found[0]) == (10, f"{OLD}->{NEW}", "v3->v4")


owners = st.sampled_from([None, OWNER, SOUTH, Owner("north", "uid-north", 2, OLD)])


@given(was=st.booleans(), steps=st.lists(owners, max_size=6))
def test_unschedulable_is_restored_after_any_owners(was: bool, steps: list[Owner | None]) -> None:
    node = a_node("a", cordoned=was)
    for owner in steps:
        node = patched(node, patch_of(node, owner, None))
        assert patch_of(node, owner, None) == (), "one patch is enough"
        if owner is not None:
            assert node.spec.unschedulable
    node = patched(node, patch_of(node, None, None))
    assert (node.spec.unschedulable, has_cordon(node)) == (was, False)


def test_late_success_from_another_version_adds_a_line() -> None:
    node = a_node("a", annotations={HISTORY: f"v1.21.0->{NEW}"})
    node = patched(node, late_history(node, WON))
    assert (history(node), late_history(node, WON)) == (f"v1.21.0->{NEW};{OLD}->{NEW}", ())
