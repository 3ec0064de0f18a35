"""The marks of a large job name no version, and still no entry ends without the one that its node came from."""

import msgspec
import pytest

from beehive.api.node import CORDON, Node
from beehive.api.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.messages.tasks import TaskReport
from modules.taskmanager.cordon import Owner, patch_of
from modules.taskmanager.fold import LEGACY_ATTEMPT
from tests.fakes.jobs import NEW, OLD, a_job, a_node, a_report, nodes, success
from tests.rules.planning import begun, settled

FLEET = nodes("a", *(f"n{number}" for number in range(500)))
LARGE = begun(a_job(*FLEET), FLEET)
OURS = Owner("north", LARGE.metadata.uid, 1)


def first(job: NodeUpgradeJob) -> NodeEntry:
    assert job.status.node_status
    return job.status.node_status[0]


def upgraded(owner: Owner) -> dict[str, Node]:
    """The fleet when `a` was cordoned at the old version, and shows the new one since."""
    note = patch_of(FLEET["a"], owner, None)[0].value
    return {**FLEET, "a": a_node("a", NEW, annotations={CORDON: note})}


def test_a_mark_names_the_version_up_to_500_nodes() -> None:
    assert first(begun(a_job(*list(FLEET)[:500]), FLEET)).historic_version == OLD
    assert (first(LARGE).phase, first(LARGE).historic_version) == ("InProgress", "")


def test_the_cordon_alone_is_no_reason_to_write() -> None:
    assert settled(LARGE, nodes=upgraded(OURS)) == LARGE


def test_a_silent_node_has_it_from_its_cordon() -> None:
    entry = first(settled(LARGE, nodes=upgraded(OURS), at=301))
    assert (entry.reason_code, entry.historic_version) == ("TimedOut", OLD)


@pytest.mark.parametrize("word", [a_report(), success(), success(attempt=LEGACY_ATTEMPT)])
@pytest.mark.parametrize(("named", "kept"), [("", OLD), ("v1.21.9", "v1.21.9")])
def test_the_nodes_word_goes_before_the_cordon(word: TaskReport, named: str, kept: str) -> None:
    said = {"a": msgspec.structs.replace(word, from_version=named)}
    assert first(settled(LARGE, nodes=upgraded(OURS), said=said)).historic_version == kept


@pytest.mark.parametrize("other", [Owner("south", "uid-south", 1), Owner("north", OURS.uid, 7)])
def test_a_node_that_could_not_be_cordoned_has_it_from_its_object(other: Owner) -> None:
    entry = first(settled(LARGE, nodes=upgraded(other), at=301, cordons={"a": "forbidden"}))
    assert (entry.reason_code, entry.historic_version) == ("CordonFailed", NEW)


def test_nothing_is_made_up_for_a_silent_node_whose_object_was_deleted() -> None:
    rest = {name: node for name, node in FLEET.items() if name != "a"}
    entry = first(settled(LARGE, nodes=rest, at=301))
    assert (entry.reason_code, entry.historic_version) == ("NotConnected", "")
