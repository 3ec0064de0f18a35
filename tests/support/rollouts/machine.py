"""A Hypothesis state machine that interleaves a rollout with everything that an operator or another tool can do.

Its oracle knows what the operator did and what the simulated hosts run. It never reads a job or a record to excuse the
rollout.
"""

import contextlib

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule
from msgspec.structs import replace

from beehive.api.nodes.inventory import inventory_of
from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.nodeupgradejob import DisruptionBudget, Rollback
from beehive.api.values.version import is_newer
from beehive.errors import RejectedError
from beehive_cli.rollout import actions
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.hosts import BROKER, BY_HAND, BY_ROLLOUT, BY_UNDO
from tests.support.rollouts.simulation import HOLD, RolloutSimulation, job_size
from tests.support.samples.noderollouts import REST

VERSIONS = (OLD, NEW, "v1.24.0", "v1.25.0")
NAMES = tuple(f"edge-{number}" for number in range(5))
NAME = st.sampled_from(NAMES)
PAUSE = st.sampled_from([None, None, None, 1, 2, 4])
"""The turns that pass after an operation, or None for as many as it takes until nothing changes."""
EDITS = st.sampled_from(
    [
        {"concurrency": 1}, {"concurrency": 3}, {"failure_tolerate": "0"}, {"failure_tolerate": "50%"},
        {"timeout_seconds": 7200}, {"on_offline": "Wait"}, {"on_offline": "Skip"}, {"disruption_budget": None},
        {"disruption_budget": DisruptionBudget(group_by=("site",))},
    ]
)  # fmt: skip
_TRUE, _UNDONE = "RolledBack is true of the hosts", "an undone release is not installed without a retry"
NO_LATER_STAGE = "no later stage starts while an earlier one's failure is visible on a host"
NO_BLIND_PASS = "a stage does not pass with crashed nodes, even if their agents are lost"


def operation(**strategies):
    """Make a rule of a method. A rollout's controller sees each operation before the task manager's next turn."""

    def decorate(method):
        def run(self, pause, **arguments):
            method(self, **arguments)
            self.pass_time(pause)

        run.__name__ = method.__name__
        allowed = precondition(lambda self: self.OPERATIONS is None or method.__name__ in self.OPERATIONS)
        return allowed(rule(pause=PAUSE, **strategies)(run))

    return decorate


class Operator(RuleBasedStateMachine):
    """One rollout over five hosts. Its first stage has a size and needs an approval."""

    OPERATIONS = None
    """The only operations to use and the only invariant to check, or None for all."""

    @initialize(
        program=st.sampled_from([None, BROKER]),
        on_failure=st.sampled_from([api.HALT, api.ROLL_BACK]),
        size=st.integers(1, 3),
        pause=PAUSE,
    )
    def create(self, program, on_failure, size, pause):
        sim = self.sim = RolloutSimulation()
        self.sizes = job_size(2)
        self.sizes.__enter__()
        for number, name in enumerate(NAMES):
            sim.add_node(name, site="ab"[number % 2], region="north")
        stages = [{"name": "canary", "size": size, "soakSeconds": 3, "approval": "Manual"}, REST]
        template = {"target": program, "timeoutSeconds": 86400, "verify": {"timeoutSeconds": 86400}}
        sim.apply(selector={"matchLabels": {"region": "north"}}, template=template, stages=stages, onFailure=on_failure)
        sim.on_start, self.target, self.job_failures = self.check_start, program, {}
        self.begin_release()
        self.pass_time(pause)

    def teardown(self):
        if hasattr(self, "sizes"):
            self.sizes.__exit__(None, None, None)

    # ---- what the oracle knows --------------------------------------------------------------------------------------

    def begin_release(self):
        self.is_approved = self.is_undone = False
        self.since_release = {name: len(self.program(name).changes) for name in NAMES}
        self.after_approval = set()
        """The nodes that were last started behind a passed stage. A rollout that is created again has not passed it."""
        self.begin_attempt()

    def begin_attempt(self):
        self.since_attempt = {name: len(self.program(name).changes) for name in NAMES}
        self.tried, self.replaceable = set(), set()
        self.crashed = {}
        """The canaries that have crashed in this attempt, each with the number of its changes at that time."""

    def program(self, name):
        return self.sim.hosts[name].program(self.target)

    @property
    def version(self):
        return self.sim.rollout.spec.template.version

    def selected(self):
        return [name for name, node in self.sim.nodes.items() if node.metadata.labels["region"] == "north"]

    def is_held(self, name):
        return HOLD in self.sim.nodes[name].metadata.annotations

    def is_known(self, name):
        """Whether the cluster can know what the host runs."""
        return name in self.sim.nodes and name in self.sim.online and inventory_of(self.sim.nodes[name]) is not None

    def has_release(self, name):
        """Whether the host runs the version because the rollout installed it for this release."""
        changes = self.program(name).changes[self.since_release[name] :]
        return bool(changes) and changes[-1][1:] == (self.version, BY_ROLLOUT)

    def is_kept_back(self, name):
        """Whether somebody has rolled the host back from the version since the last retry."""
        last = self.program(name).changes[self.since_attempt[name] :][-1:]
        return any((one.old, one.by) == (self.version, BY_HAND) and is_newer(one.old, one.new) for one in last)

    def had_version(self, name):
        return any(self.version in one[:2] for one in self.program(name).changes)

    # ---- the invariants ---------------------------------------------------------------------------------------------

    def require(self, holds, invariant):
        assert holds, invariant

    def check_start(self, job, name):
        sim = self.sim
        self.require(not self.is_held(name), "no job starts a held node")
        if api.UID_LABEL not in (job.metadata.labels or {}) or job.spec.is_rollback:
            return
        self.require(job.spec.version == self.version, "only the current release is installed")
        self.require(name in self.selected(), "only a selected node is started")
        self.require(not self.is_undone, "an undone release is not installed without a retry")
        self.require(not self.is_kept_back(name), "a node that was rolled back by hand is left alone")
        self.tried.add(name)
        is_reverting = self.had_version(name) and job.metadata.labels[api.STAGE_LABEL] == api.CATCH_UP_STAGE
        if sim.stage_phases()[0] == api.PASSED:
            self.after_approval.add(name)
            if job.metadata.labels[api.STAGE_LABEL] != api.CATCH_UP_STAGE:
                visible = [one for one in self.crashed_canaries() if self.is_known(one)]
                self.require(len(visible) <= self.tolerated(), NO_LATER_STAGE)
        elif not is_reverting:
            self.after_approval.discard(name)
            running = {entry.node_name for one, entry in sim.in_flight() if one.spec.version == self.version}
            upgraded = {one for one in NAMES if self.has_release(one)} | (running & self.tried)
            upgraded -= self.replaceable | self.after_approval
            counted = {one for one in upgraded if one == name or not self.has_returned(one)}
            self.require(
                len(counted) <= sim.rollout.spec.stages[0].size, "no node beyond an unapproved stage gets the release"
            )

    def crashed_canaries(self):
        crashed = (name for name, changes in self.crashed.items() if changes == len(self.program(name).changes))
        return [name for name in crashed if name in self.sim.nodes]

    def tolerated(self):
        """Return how many canaries may fail: half of them at most, and by default none of so few."""
        return self.sim.status.stages[0].total // 2 if self.sim.rollout.spec.template.failure_tolerate == "50%" else 0

    def has_returned(self, name):
        changes = self.program(name).changes
        return any(self.version in one[:2] for one in changes[: self.since_release[name]])

    def check_passing(self):
        """Check the first stage at the moment at which it passes."""
        needing = [
            name
            for name in self.selected()
            if is_newer(self.version, self.program(name).version)
            and not (self.is_held(name) or self.had_version(name) or name in self.tried)
        ]
        self.require(self.is_approved or not needing, "a stage passes only with its approval")
        running = [name for name in self.sim.nodes if self.program(name).version == self.version]
        in_doubt = set(NAMES) - self.sim.online
        self.require(running or in_doubt, "a stage passes only while a node runs the release")
        # With a hold, the operator has told the stage not to wait for that host's report.
        counted = [name for name in self.crashed_canaries() if self.is_known(name) or not self.is_held(name)]
        self.require(len(counted) <= self.tolerated(), NO_BLIND_PASS)

    def check_settled(self):
        sim, status, version = self.sim, self.sim.status, self.version
        for job in sim.jobs.values():
            self.require(job.status.failed >= self.job_failures.get(job.metadata.uid, 0), "a job keeps its failures")
            self.job_failures[job.metadata.uid] = job.status.failed
        if sim.in_flight():
            return
        known = [name for name in NAMES if self.is_known(name)]
        if status.phase == api.ROLLED_BACK:
            # The undo of a revert does not install an abandoned release again.
            self.require(all(map(self.has_returned, filter(self.has_release, known))), _TRUE)
        for name in set(self.selected()) & set(known) if "Ready" in sim.conditions() else ():
            program = self.program(name)
            if program.version == version or self.is_held(name):
                continue
            by = program.changes[-1].by if program.changes else ""
            self.require(not (is_newer(program.version, version) and by == BY_ROLLOUT), "Ready is true of the hosts")
            is_excused = name in self.tried or self.had_version(name) or is_newer(program.version, version)
            self.require(is_excused or status.phase != api.COMPLETED, "Completed is true of the hosts")
        selected = self.selected()
        assert status.total == len(selected)
        assert status.updated + status.in_progress + status.pending + status.failed + status.skipped == status.total
        if set(selected) <= set(known):
            updated = sum(self.program(name).version == version for name in selected)
            self.require(status.updated == updated, "the counts equal the hosts' state")

    def pass_time(self, turns):
        sim = self.sim
        quiet = 0
        for _ in range(turns or 500):
            before = (dict(sim.rollouts), dict(sim.jobs), dict(sim.nodes))
            was = (sim.status.revision, sim.rollout.metadata.uid, sim.stage_phases()[:1])
            sim.reconcile()
            now = (sim.status.revision, sim.rollout.metadata.uid, sim.stage_phases()[:1])
            if now != was and now[2] == [api.PASSED]:
                self.check_passing()
            self.is_undone |= sim.status.phase in (api.ROLLING_BACK, api.ROLLED_BACK) and not self.awaits_retry()
            sim.turn(reconcile=False)
            quiet = quiet + 1 if before == (sim.rollouts, sim.jobs, sim.nodes) else 0
            if quiet > 11:
                self.check_settled()
                return
        assert turns, f"it settles: {sim.status}"

    def awaits_retry(self):
        return rollout_revisions.is_requested(self.sim.rollout, self.sim.status, api.RETRY)

    def request(self, action, *arguments):
        """Run a command, and return whether it was accepted."""
        with contextlib.suppress(RejectedError):
            if patch := action(self.sim.rollout, *arguments):
                self.sim.annotate(patch)
                return True
        return False

    # ---- the rollout ------------------------------------------------------------------------------------------------

    @operation()
    def approve(self):
        self.is_approved |= self.request(actions.approve, "canary")

    @operation()
    def undo(self):
        self.is_undone |= not self.awaits_retry() and self.request(actions.undo)

    @operation()
    def retry(self):
        self.pass_time(None)
        if not self.sim.in_flight() and self.request(actions.retry):
            left_by_rollback = set(filter(self.has_release, NAMES)) if self.is_undone else set()
            self.is_undone = False
            self.begin_attempt()
            self.replaceable = left_by_rollback | {name for name in NAMES if not self.is_known(name)}

    @operation()
    def suspend(self):
        if self.sim.rollout.spec.suspend or not getattr(self.sim.status, "held", False):
            self.sim.edit(suspend=not self.sim.rollout.spec.suspend)
        else:
            self.request(actions.resume)

    @operation(fields=EDITS)
    def edit_template(self, fields):
        self.sim.edit_template(**fields)

    @operation(version=st.sampled_from(VERSIONS))
    def set_version(self, version):
        if version != self.version:
            self.sim.edit_template(version=version)
            self.begin_release()

    @operation(size=st.integers(1, 3))
    def resize(self, size):
        first, *others = self.sim.rollout.spec.stages
        self.sim.edit(stages=(replace(first, size=size), *others))

    @operation()
    def restore(self):
        self.sim.recreate(annotations=True)
        self.is_approved = False
        self.forget_what_no_node_shows()

    @operation()
    def recreate_from_git(self):
        self.sim.recreate(annotations=False)
        self.is_approved = False
        self.forget_what_no_node_shows()

    def forget_what_no_node_shows(self):
        """A new object knows only what the nodes show, and a restored one is held until somebody releases it."""
        last = {name: self.program(name).changes[self.since_release[name] :][-1:] for name in NAMES}
        visible = [name for name in self.selected() if self.is_known(name) and not self.is_held(name)]
        is_shown = any((one.old, one.by) == (self.version, BY_UNDO) for name in visible for one in last[name])
        self.is_undone &= is_shown
        self.replaceable |= {name for name in NAMES if not self.is_known(name)}
        for name in NAMES:
            changes = self.program(name).changes[self.since_release[name] :]
            if [one.by for one in changes[-2:]] != [BY_ROLLOUT, BY_HAND] or not self.is_known(name):
                self.since_attempt[name] = len(self.program(name).changes)

    @operation(writes=st.integers(0, 2))
    def change_leader(self, writes):
        self.sim.reconcile(writes=writes)

    @operation()
    def wait(self):
        self.pass_time(2)
        self.sim.now += 600

    # ---- jobs -------------------------------------------------------------------------------------------------------

    @operation()
    def delete_jobs(self):
        self.sim.delete_finished_jobs()

    @operation()
    def retry_job(self):
        for name, job in self.sim.jobs.items():
            if job.status.failed and not job.spec.abort and api.UID_LABEL in (job.metadata.labels or {}):
                self.sim.edit_job(name, retry=job.spec.retry + 1)

    @operation(name=NAME)
    def roll_back_by_job(self, name):
        if changes := self.program(name).changes:
            self.sim.create_job([name], changes[-1].old, target=self.target, rollback=Rollback(), timeout_seconds=86400)

    @operation(name=NAME, version=st.sampled_from(VERSIONS))
    def upgrade_by_job(self, name, version):
        self.sim.create_job([name], version, target=self.target, timeout_seconds=86400)

    # ---- nodes and hosts --------------------------------------------------------------------------------------------

    @operation(name=NAME)
    def roll_back_on_host(self, name):
        program, sim = self.program(name), self.sim
        is_idle = all(entry.node_name != name for _, entry in sim.in_flight())
        if is_idle and self.is_known(name) and self.has_release(name) and program.changes[-1].old in program.backups:
            sim.change_on_host(name, program.changes[-1].old, self.target, rollback=True)
            sim.publish(name)

    @operation(name=NAME)
    def relabel(self, name):
        if name in self.sim.nodes:
            self.sim.set_label(name, "region", "south" if name in self.selected() else "north")

    @operation(name=NAME)
    def delete_or_register_node(self, name):
        """Only today's agent keeps its record, so only its Node is deleted."""
        if name not in self.sim.nodes:
            self.sim.register(name, site="a", region="north")
        else:
            del self.sim.nodes[name]

    @operation(name=NAME)
    def disconnect(self, name):
        self.sim.online ^= {name}

    @operation(nth=st.integers(0, 4), restarts=st.booleans(), loses_agent=st.sampled_from([True, False]))
    def crash(self, nth, restarts, loses_agent):
        """Have the target exit on an upgraded host whose agent can tell. Its Node stays Ready."""
        sim, busy = self.sim, {entry.node_name for _, entry in self.sim.in_flight()}
        names = [name for name in NAMES if self.has_release(name)]
        if names and (name := names[nth % len(names)]) not in busy:
            program = self.program(name)
            program.crash(sim.now, restarts=restarts)
            is_canary = [one.stage for one in sim.started if one.node == name][-1] == "canary"
            if is_canary and len(program.changes) > self.since_attempt[name]:
                self.crashed[name] = len(program.changes)
            sim.online -= {name} if loses_agent else set()

    @operation(name=NAME)
    def break_host(self, name):
        self.sim.failing ^= {name}

    @operation(name=NAME)
    def slow_host(self, name):
        self.sim.slow ^= {name}

    @operation(name=NAME)
    def hold(self, name):
        if name in self.sim.nodes:
            self.sim.set_annotation(name, HOLD, None if self.is_held(name) else "repair")

    @operation(name=NAME)
    def cordon(self, name):
        if name in self.sim.nodes and all(entry.node_name != name for _, entry in self.sim.in_flight()):
            self.sim.set_cordon(name, not self.sim.nodes[name].spec.unschedulable)
