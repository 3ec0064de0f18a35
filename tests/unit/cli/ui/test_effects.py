"""Each button's dialog says what the hosts then do. The states are drawn, and the real planners move the hosts."""

import asyncio
import copy
import re
from collections import Counter
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from beehive.api.objects import noderollout as api
from beehive.environment import parse_time, rfc3339
from beehive.errors import RejectedError
from beehive_cli.job import actions as job_actions
from beehive_cli.job import rollback
from beehive_cli.job.build import job_of
from beehive_cli.rollout import actions as rollout_actions
from beehive_cli.rollout import effect
from beehive_cli.ui import actions
from beehive_cli.ui.cluster import Snapshot
from modules.rollout.plan.nodes.claims import Claims
from modules.taskmanager import codes
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.settings import SettingsSimulation
from tests.support.samples.noderollouts import REST
from tests.support.taskmanager.planning import entry_changed
from tests.support.tools.seeds import seeded, seeds

HOSTS = 4
SEEDS = (*range(61), 110, 1022, 1230, 1310, 1407, 1711, 1719, 1761, 2089)
"""These always run, and reach every button. `BEEHIVE_CASES` adds more."""
VERSIONS = {"the new settings": NEW, "the previous settings": OLD}
WINDOW = re.compile(r"not before the window opens in \w+ \((.+?)\)")


class Page(SettingsSimulation):
    """A fleet whose page sends its changes to the simulation instead of an API server."""

    def __init__(self, kind, *, gate="Automatic", at_night=False, on_failure=api.HALT):
        super().__init__(HOSTS)
        for name in self.hosts:
            self.come_back(name)
        hour = int(self.now // 3600 + 13) % 23
        self.night = {"start": f"{hour:02}:00", "end": f"{hour + 1:02}:00"}
        self.has_settings = kind == "settings"
        self.subject = "rollout", "north"
        template = {"windows": [self.night]} if at_night else {}
        spec = {"stages": [{"name": "first", "size": 2, "soakSeconds": 0, "approval": gate}, REST]}
        if kind == "job":
            self.subject = "job", self.create_job(list(self.hosts), NEW)
        elif self.has_settings:
            self.configure({"a.b": "1"}, template=template, onFailure=on_failure, **spec)
        else:
            self.apply(template=template, onFailure=on_failure, **spec)

    def copy(self):
        """Return a copy, which shares the immutable objects and builds its own indexes."""
        shared = (*self.nodes.values(), *self.jobs.values(), *self.rollouts.values(), *self.created)
        self._indexes, self._claims, self._last_fleet = {}, Claims(), ({}, set())
        return copy.deepcopy(self, {id(one): one for one in shared})

    def run(self, seconds=0.0):
        """Give everything turns until three in a row have changed nothing."""
        self.now += seconds
        states = []
        while states[-4:].count(state := (dict(self.nodes), dict(self.jobs), dict(self.rollouts), self.state())) < 3:
            states.append(state)
            self.turn()

    def state(self):
        if self.has_settings:
            return {name: NEW if name in self.having("a.b") else OLD for name in self.hosts}
        return {name: host.program().version for name, host in self.hosts.items()}

    def snapshot(self):
        return Snapshot(nodes=dict(self.nodes), jobs=dict(self.jobs), rollouts=dict(self.rollouts))

    def buttons(self):
        held = [("node", name) for name in self.nodes if "beehive/hold" in self.nodes[name].metadata.annotations]
        for kind, name in (self.subject, *held):
            for action in actions.offered(kind, name, self.snapshot(), self.now):
                yield actions.ActionRequest(kind=kind, name=name, action=action.name)
                if action.offers_data:
                    yield actions.ActionRequest(kind=kind, name=name, action=action.name, restores_data=True)

    def find(self, action, node="", **choice):
        kind, name = ("node", node) if node else self.subject
        request = actions.ActionRequest(kind=kind, name=name, action=action, **choice)
        return actions.find(request, self.snapshot(), self.now)

    def press(self, action, node="", **choice):
        """Press a button, confirm it, and return the dialog's lines."""
        found = self.find(action, node, **choice)
        lines = found.describe()
        asyncio.run(found.perform(self))
        return lines

    async def change(self, name, patch):
        if self.subject[0] == "rollout":
            self.patch(patch(self.rollout))
        else:
            self.edit_job(self.subject[1], **patch(self.jobs[self.subject[1]]))

    async def create(self, manifest):
        name = self.create_job([], OLD)
        self.jobs[name] = replace(self.jobs[name], spec=job_of(manifest).spec)
        return SimpleNamespace(job=self.jobs[name])

    async def change_node(self, name, patch, *, dry):
        for key, value in patch(self.nodes[name])["metadata"]["annotations"].items():
            self.set_annotation(name, key, value)


@pytest.fixture(autouse=True)
def clients(monkeypatch):
    monkeypatch.setattr(actions, "Rollouts", lambda page: page)
    monkeypatch.setattr(actions, "Jobs", lambda page: page)
    monkeypatch.setattr(actions, "change_node", Page.change_node)


def draw(chance, kind):
    """Return a fleet in which a rollout or a job has met some faults and some of an operator's buttons."""
    gate, on_failure = chance.choice(["Automatic", "Manual"]), chance.choice([api.HALT, api.HALT, api.ROLL_BACK])
    page = Page(kind, gate=gate, on_failure=on_failure)
    names = list(page.hosts)
    page.failing = set(chance.sample(names[1:], chance.choice([0, 0, 1])))
    page.slow = set(chance.sample(names[1:], chance.choice([0, 1])))
    page.run()
    for _ in range(chance.randrange(5)):
        name, event = chance.choice(names), chance.choice(["button"] * 4 + ["hold", "hold", "leave", "night"])
        if event == "button" and (buttons := list(page.buttons())):
            button = chance.choice(buttons)
            page.press(button.action, button.name if button.kind == "node" else "")
        elif event == "hold":
            page.set_annotation(name, "beehive/hold", "")
        elif event == "leave" and name not in page.slow:
            page.leave(name, shuts_down=True)
        elif event == "night" and kind != "job":
            page.edit_template(windows=Page("release", at_night=True).rollout.spec.template.windows)
        page.run()
    page.failing = set()
    return page


def outlook_of(lines):
    """Return what a dialog says of each node."""
    groups = (line.strip().rpartition(": ") for line in lines if line.startswith("  "))
    return {name: text for text, _, names in groups for name in names.split(", ") if text}


def promised(text, page):
    """Return the version that the text promises a node by now, or None if it promises no change yet."""
    match = re.match(r"To ([^,]+)", text)
    opening, stage = WINDOW.search(text), re.search(r"if stage (\S+) passes", text)
    waits = (
        re.search("after a resume|after the approval|once back online|healthy again|after a wait", text),
        opening and page.now < parse_time(opening[1]),
        stage and not any((row.name, row.phase) == (stage[1], api.PASSED) for row in page.status.stages),
    )
    return None if match is None or any(waits) else VERSIONS.get(match[1], match[1])


def check(page, button):
    """Press the button, and compare its text with the hosts, both at once and in the window that it names."""
    before = page.state()
    finishing = {entry.node_name: OLD if job.spec.is_rollback else NEW for job, entry in page.in_flight()}
    at_work = [entry for job, entry in page.in_flight() if job.metadata.name == button.name]
    is_node = button.kind == "node"
    # The dialog of a node, or of a job beside its rollback, does not list what would have happened anyway.
    is_beside_rollback = button.kind == "job" and len(page.jobs) > 1
    unpressed = [page.copy()] if is_node or (is_beside_rollback and button.action != "abort") else []
    earlier_jobs = set(page.jobs)
    lines = page.press(button.action, button.name if is_node else "", restores_data=button.restores_data)
    expected = outlook_of(lines)
    if button.action == "hold":  # Its first sentence is about this node, whatever else the dialog lists.
        assert not promised(expected.setdefault(button.name, ""), page)
    openings = [parse_time(found) for found in WINDOW.findall("\n".join(lines))]
    for moment in (page.now, *openings[:1]):
        for fleet in (page, *unpressed):
            fleet.run(moment - min(moment, fleet.now))
            fleet.slow = set()
            fleet.run()
        unchanged = unpressed[0].state() if unpressed else before | finishing
        for name, version in page.state().items():
            otherwise = before | finishing if name in expected else unchanged
            wanted = promised(expected.get(name, ""), page) or otherwise[name]
            assert version == wanted, (name, button, lines, rfc3339(page.now))
    if button.action == "abort":
        entries = page.jobs[button.name].status.node_status
        stopped = sum(entry.reason_code == "Aborted" and entry.node_name not in finishing for entry in entries)
        assert f"  {codes.nodes(stopped)} will not be started." in lines
        assert any(line.startswith(f"  {codes.nodes(len(at_work))} in progress") for line in lines)
    if button.action in ("rollback", "restore"):
        kept = [name for name, version in page.state().items() if version == NEW]
        assert set(kept) <= expected.keys() or is_beside_rollback, "a node that keeps the release is named"
        new_jobs = [job for name, job in page.jobs.items() if name not in earlier_jobs and not page.has_settings]
        entries = (entry for job in new_jobs for entry in job.status.node_status or ())
        returned = {entry.node_name for entry in entries if entry.phase == "Successful"}
        named = {name for name, text in expected.items() if promised(text, page)}
        assert returned == named or page.has_settings or is_beside_rollback, lines
        assert all(job.spec.restores_data == (rollback.DATA_WARNING in lines) for job in new_jobs), lines
    return lines


def test_each_offered_button_does_what_its_dialog_says():
    pressed, said = Counter(), []
    for seed in sorted({*SEEDS, *seeds(1)}):
        with seeded(seed) as chance:
            page = draw(chance, ("release", "settings", "job")[seed % 3])
            node = chance.choice(list(page.hosts))
            (offer,) = actions.offered("node", node, page.snapshot(), page.now)
            for button in (*page.buttons(), actions.ActionRequest(kind="node", name=node, action=offer.name)):
                said += check(page.copy(), button)
                pressed[button.kind, button.action] += 1

    of_both = {(kind, action) for kind in ("rollout", "job") for action in ("suspend", "resume", "retry", "rollback")}
    assert pressed.keys() >= {*of_both, ("rollout", "approve"), ("rollout", "restore"), ("job", "abort")}
    assert pressed.keys() >= {("node", "hold"), ("node", "release")}
    for phrase in ("installs again", "stays suspended", "of a hold", "window opens", "back online", "in progress"):
        assert any(phrase in line for line in said), phrase


def delete(page):
    """Delete the rollout as its command does, and return what the command says first."""
    rollout = page.rollout
    lines = rollout_actions.would_delete(rollout)
    lines += effect.describe_deletion(rollout, page.snapshot().for_rollouts(), page.now)
    del page.rollouts["north"]
    for name, job in page.jobs.items():
        page.jobs[name] = replace(job, metadata=replace(job.metadata, deletion_timestamp=rfc3339(page.now)))
    page.slow = set()
    page.run()
    return lines


def test_deletion_of_a_rollout_names_the_changes_that_are_then_not_made():
    said = []
    for seed in range(30):
        with seeded(seed) as chance:
            page = draw(chance, ("release", "settings")[seed % 2])
            before, kept = page.state(), page.copy()
            finishing = {entry.node_name: OLD if job.spec.is_rollback else NEW for job, entry in page.in_flight()}
            lines = delete(page)
            assert page.state() == before | finishing
            kept.slow = set()
            kept.run()
            not_made = {name for name, version in kept.state().items() if version != page.state()[name]}
            assert not_made <= outlook_of(lines).keys(), lines
            if any("beehive rollout undo" in line for line in lines):
                assert rollout_actions.undo(kept.rollout)
            said += lines
    for phrase in ("rollback has not finished", "will not be made", "in progress will stop", "rollout undo"):
        assert any(phrase in line for line in said), phrase


def test_deletion_of_a_rollout_says_that_a_younger_one_takes_its_nodes_over():
    page = Page("release")
    page.run()
    page.apply("south", template={"version": "v1.24.0"}, stages=[REST])
    page.run()
    assert set(page.state().values()) == {NEW}
    assert goals(delete(page)) == page.state() == dict.fromkeys(page.hosts, "v1.24.0")


@pytest.mark.parametrize("takes_advice", [False, True])
def test_deletion_of_a_rollouts_job_says_that_another_follows(takes_advice):
    page = Page("release")
    page.edit_template(windows=Page("release", at_night=True).rollout.spec.template.windows)
    page.run()
    (job,) = page.jobs.values()
    assert job_actions.would_delete(job).endswith("new job. To prevent that, first run: beehive rollout suspend north")
    page.edit(suspend=takes_advice)
    page.jobs.clear()
    page.edit_template(windows=None)
    page.run()
    assert set(page.state().values()) == {OLD if takes_advice else NEW}


def test_install_again_says_that_it_waits_for_a_new_approval():
    page = Page("release", gate="Manual")
    for action in ("approve", "rollback"):
        page.run()
        page.press(action)
    page.run()
    lines = check(page, actions.ActionRequest(kind="rollout", name="north", action="retry"))
    assert sum("after the approval of stage first" in text for text in outlook_of(lines).values()) == 2


def check_own(page, action):
    kind, name = page.subject
    return outlook_of(check(page, actions.ActionRequest(kind=kind, name=name, action=action)))


@pytest.mark.parametrize(
    ("on_offline", "held", "at_once", "upon_return"),
    [("Skip", (), 2, OLD), ("Wait", (), 1, NEW), ("Skip", ("edge-00", "edge-02"), 1, NEW)],
)
def test_retry_names_the_node_that_replaces_an_offline_canary(on_offline, held, at_once, upon_return):
    page = Page("release", gate="Manual")
    page.edit_template(on_offline=on_offline)
    page.failing = {"edge-01"}
    page.run()
    page.failing = set()
    page.leave("edge-01", shuts_down=True)
    for name in held:
        page.press("hold", name)
    page.run()
    expected = check_own(page, "retry")
    assert list(expected.values()).count(f"To {NEW}") == at_once

    page.come_back("edge-01")
    page.run()
    assert page.state()["edge-01"] == upon_return
    assert ("after the approval" in expected["edge-01"]) == (upon_return == OLD)


def test_retry_does_not_promise_the_release_to_an_offline_node_that_will_fail():
    page = Page("release", gate="Manual")
    page.edit_template(on_offline="Fail")
    page.failing = {"edge-01"}
    page.run()
    page.failing = set()
    page.leave("edge-01", shuts_down=True)
    page.run()

    assert "only if it is online at its turn" in outlook_of(page.press("retry"))["edge-01"]
    page.run()
    page.come_back("edge-01")
    page.run()
    assert page.state()["edge-01"] == OLD


@pytest.fixture
def failed_job():
    page = Page("job")
    page.failing = {"edge-02"}
    page.run()
    page.failing = set()
    return page


def test_retry_of_a_job_says_that_it_waits_for_a_changed_host_that_has_gone_since(failed_job):
    failed_job.leave("edge-01", shuts_down=True)
    failed_job.run()
    assert "healthy again" in check_own(failed_job, "retry")["edge-02"]


def test_retry_of_a_job_promises_nothing_while_the_host_that_it_may_have_broken_is_offline():
    page = Page("job")
    page.slow = {"edge-01"}
    page.run()
    page.end_attempt("edge-01", "RollbackFailed")
    name = page.subject[1]
    page.jobs[name] = entry_changed(page.jobs[name], "edge-01", reason="the backup does not start")
    page.leave("edge-01")
    page.run()
    expected = check_own(page, "retry")
    assert "not retried while it was offline" in expected["edge-01"]
    assert expected["edge-02"].startswith("Left out")


def test_hold_of_an_unhealthy_host_says_that_its_job_goes_on(failed_job):
    failed_job.leave("edge-01", shuts_down=True)
    failed_job.press("retry")
    failed_job.run()
    lines = check(failed_job, actions.ActionRequest(kind="node", name="edge-01", action="hold"))
    assert goals(lines) == {"edge-02": NEW, "edge-03": NEW}


@pytest.mark.parametrize("was_skipped", [False, True])
def test_release_says_that_an_open_job_upgrades_the_node_unless_it_has_skipped_it(was_skipped):
    page = Page("job")
    page.slow = {"edge-03" if was_skipped else "edge-01"}
    page.press("hold", "edge-02")
    page.run()
    lines = check(page, actions.ActionRequest(kind="node", name="edge-02", action="release"))
    assert goals(lines) == ({} if was_skipped else {"edge-02": NEW})


def test_invalid_new_job_does_not_keep_a_node_from_being_held():
    page = Page("job")
    page.edit_job(page.subject[1], failure_tolerate="many")
    assert not outlook_of(page.press("hold", "edge-00"))


@pytest.fixture(params=["release", "settings"])
def completed(request):
    page = Page(request.param)
    page.run()
    assert set(page.state().values()) == {NEW}
    return page


def goals(lines):
    return {name: VERSIONS.get(text[3:], text[3:]) for name, text in outlook_of(lines).items()}


def test_resume_of_a_paused_undo_says_that_the_hosts_go_back(completed):
    completed.press("rollback")
    completed.press("suspend")
    completed.run()
    assert goals(completed.press("resume")) == dict.fromkeys(completed.hosts, OLD)


def test_release_of_a_node_that_an_undo_has_left_says_that_it_goes_back(completed):
    completed.press("hold", "edge-02")
    assert outlook_of(completed.press("rollback"))["edge-02"] == "Left out, because of a hold"
    completed.run()
    assert goals(completed.press("release", "edge-02")) == {"edge-02": OLD}


def test_release_plans_only_the_rollouts_that_have_the_node_even_if_they_no_longer_select_it(monkeypatch):
    page = Page("rollout")
    for name in page.hosts:
        page.set_label(name, "site", "north")
    page.apply(selector={"matchLabels": {"site": "north"}}, stages=[REST])
    page.apply("south", selector={"matchLabels": {"site": "south"}}, stages=[REST])
    page.run()
    page.press("hold", "edge-02")
    page.press("rollback")
    page.run()
    page.delete_finished_jobs()
    page.set_label("edge-02", "site", "other")
    decide = Mock(wraps=effect.decide)
    monkeypatch.setattr(effect, "decide", decide)

    assert goals(page.press("release", "edge-02")) == {"edge-02": OLD}
    assert {call.args[0].metadata.name for call in decide.call_args_list} == {"north"}


def test_retry_after_an_undo_is_called_what_it_is(completed):
    completed.press("rollback")
    completed.run()
    retry = completed.find("retry")
    assert (retry.label, retry.is_dangerous) == ("Install again", True)
    assert outlook_of(retry.describe()).keys() == completed.hosts.keys()


def test_rollback_says_how_long_it_waits_for_the_window(completed):
    completed.edit_template(windows=Page("release", at_night=True).rollout.spec.template.windows)
    completed.run()
    assert all(WINDOW.search(text) for text in outlook_of(completed.press("rollback")).values())


def test_rollback_of_a_suspended_job_names_the_node_in_progress():
    page = Page("job")
    page.slow = {"edge-01"}
    page.run()
    page.press("suspend")
    page.run()
    text = outlook_of(page.press("rollback"))["edge-01"]
    assert text.startswith("Left out, because it is in progress")
    assert f"beehive job rollback {page.subject[1]} --nodes NODE" in text


@pytest.mark.parametrize("gap", [{"unreadable": {"Nodes": "500"}}, {"loading": frozenset({"Nodes"})}])
def test_dialog_promises_nothing_if_the_nodes_could_not_be_read(completed, gap):
    completed.press("hold", "edge-02")
    snapshot = replace(completed.snapshot(), **gap)
    for kind, name in (completed.subject, ("node", "edge-02")):
        for action in actions.offered(kind, name, snapshot, completed.now):
            assert action.describe() == ["What the hosts will do is not known, because the Nodes could not be read."]


@pytest.mark.parametrize("kind", ["release", "job"])
def test_confirmation_is_valid_only_for_the_choice_of_data_that_was_shown(kind):
    page = Page(kind)
    page.run()
    shown = page.find("rollback")
    assert rollback.KEPT_DATA_NOTE in shown.describe()
    with pytest.raises(RejectedError, match="has changed in the meantime"):
        page.find("rollback", restores_data=True, confirmed=shown.state)


@pytest.mark.parametrize(("action", "node"), [("resume", ""), ("release", "edge-02")])
def test_confirmation_expires_when_somebody_else_undoes_the_rollout(completed, action, node):
    completed.press("hold", "edge-02")
    completed.press("suspend")
    shown = completed.find(action, node)
    completed.press("rollback")
    with pytest.raises(RejectedError, match="has changed in the meantime"):
        completed.find(action, node, confirmed=shown.state)


def test_undo_does_not_claim_to_remove_a_field_that_has_passed():
    page = Page("settings")
    page.run()
    page.configure({})
    page.run()

    text = " ".join(page.press("rollback"))
    page.run()

    assert len(page.having("a.b")) == HOSTS
    assert "has taken" not in text
    assert "beehive job rollback" in text
