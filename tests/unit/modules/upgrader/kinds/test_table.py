"""A new kind is its own code and one row of the table. This file has a tiny one, which sets the message of the day."""

import subprocess
import sys
from pathlib import Path

import anyio
import pytest
from msgspec import Struct

from beehive.errors import RejectedError
from beehive.messages.host import RunStep
from beehive.messages.tasks import TaskSpec
from modules.upgrader.agent.steps import StepRunner
from modules.upgrader.attempt import hosts
from modules.upgrader.attempt.executor import Part
from modules.upgrader.attempt.kind import Kind, Step
from modules.upgrader.attempt.phases import Observed
from modules.upgrader.attempt.record import all_records
from modules.upgrader.attempt.request import load_request
from modules.upgrader.attempt.runner import KeadmRunner
from modules.upgrader.attempt.service_workflow import ServiceWorkflow
from modules.upgrader.attempt.verify import verify
from modules.upgrader.host.services.service import Status
from modules.upgrader.keadm import attempts, recovery
from modules.upgrader.kinds import table
from tests.support.fakes.memory_host import OLD, Killed, MemoryHost


class Greet(Struct, tag="Greet"):
    text: str


class GreetingSection(Struct):
    earlier_greeting: str = ""


class Greeting(Part):
    applies_while_running, applies_at_boot, extra_steps = False, True, ()

    def observe(self):
        is_new = motd(self.host).read_text() == self.plan.details
        return Observed(old=not is_new, new=is_new)

    def prepare(self):
        self.record = self.record.with_section(GreetingSection, earlier_greeting=motd(self.host).read_text())

    def apply(self):
        self.files.replace(motd(self.host), self.plan.details.encode())

    def restore(self):
        self.files.replace(motd(self.host), self.record.section(GreetingSection).earlier_greeting.encode())

    def verify_new(self, on_active):
        verify(self.host, OLD, self.record.probes, on_active)
        if motd(self.host).read_text() == "go away":
            raise RejectedError("that is rude")

    verify_old = verify_new

    def repair_command(self):
        return "edit /motd"


def motd(host):
    return host.layout.below("/motd")


def start_keadm(keadm, undo=False):
    keadm.write(undo=undo, from_version=OLD, to_version=OLD, digest="", work="Greet", details=keadm.task.spec.work.text)
    keadm.start()


KIND = Kind(
    steps={"Upgrade": lambda step: KeadmRunner(step, start_keadm, lambda *_: False).upgrade(start_keadm)},
    workflow=lambda attempt, restorer: ServiceWorkflow(attempt, Greeting(attempt), Greeting(attempt), restorer),
)


@pytest.fixture
def listed(monkeypatch, caplog):
    monkeypatch.setattr(table, "KINDS", (*table.KINDS, table.Row(lambda: KIND, "Greet")))
    monkeypatch.setattr("os.fsync", lambda _: None)
    for module in (attempts, recovery, hosts):
        monkeypatch.setattr(module, "host_of", lambda host, _record: host)
    caplog.set_level("CRITICAL", logger="beehive.tool")


def greet(host, text, cut_at=None):
    """Run the agent's step. keadm's unit runs in this process, and the host boots if its power is cut."""
    motd(host).write_text("hello")
    start, status = host.memory.start, host.memory.status

    def run_keadm():
        host.disk.kill_before = -1 if cut_at is None else len(host.disk.steps) + cut_at
        try:
            attempts.run_request(host, load_request(host.layout, "9e", 0))
        except Killed:
            host.memory.running, host.power_cuts = "", 1
            assert recovery.at_boot(host) == 0
            host.memory.boot()
            attempts.run_request(host, load_request(host.layout, "9e", 0))

    host.memory.start = lambda service: start(service) if service.name == "edgecore" else run_keadm()
    host.memory.status = lambda service: status(service) if service.name == "edgecore" else Status()
    task = RunStep(
        job="greet", uid="9e", attempt=0, step="Upgrade", spec=TaskSpec(version="", image="", work=Greet(text))
    )
    return anyio.run(StepRunner(Step(host, task, lambda _: None)).run)


@pytest.mark.usefixtures("listed")
@pytest.mark.parametrize(("text", "code", "left"), [("welcome", "", "welcome"), ("go away", "RolledBack", "hello")])
def test_new_kind_is_applied_or_rolled_back_despite_power_cuts(tmp_path, text, code, left):
    for cut_at in range(0, 300, 3):
        host = MemoryHost(tmp_path / str(cut_at))
        done = greet(host, text, cut_at)
        assert (done.ok, done.code, motd(host).read_text(), host.memory.running) == (not code, code, left, OLD), cut_at
        assert (all_records(host.layout), host.layout.report.exists()) == ({}, False), "it is no upgrade"
        if not host.power_cuts:
            break
    assert 40 < cut_at < 200


def test_kind_without_its_row_is_refused(tmp_path):
    host = MemoryHost(tmp_path)
    assert "cannot run an attempt of the kind 'Greet'" in greet(host, "welcome").reason
    assert (motd(host).read_text(), host.memory.starts) == ("hello", [OLD])


def test_each_folder_has_a_row_that_can_be_loaded():
    folders = {path.parent.name for path in Path(table.__file__).parent.glob("*/__init__.py")}
    assert {row.load.__code__.co_names[0].split(".")[3] for row in table.KINDS} == folders
    for row in table.KINDS:
        assert isinstance(row.load(), type if row.scope == "agent" else Kind)


def test_idle_agent_loads_no_kind_and_nothing_of_keadm():
    code = "import sys, modules.upgrader.module; print(*sys.modules)"
    loaded = subprocess.check_output((sys.executable, "-c", code), text=True).split()
    assert [name for name in loaded if name.startswith(("modules.upgrader.kinds.", "modules.upgrader.keadm"))] == [
        "modules.upgrader.kinds.table"
    ]
