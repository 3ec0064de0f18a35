"""How long a starting EdgeCore is kept from loading its Pods, in virtual time. The kubeedge tier has the real one."""

import math
import os

import pytest

from modules.upgrader.host.services.service import Status
from modules.upgrader.pods import sync_loop

SLEEPS_AT = (3.0, 3.1, 3.3, 3.7, 4.5, 6.1, 9.3, 14.3)


class StartingEdgeCore:
    service = None

    def __init__(self, runs_at, exits_at=math.inf, has_log=True):
        self.now = 0
        self.exits_at = exits_at
        self.log = [(3.0, "Starting kubelet main sync loop")] if runs_at else []
        self.log += [(0.5, "I0104 03:20:00.000000 7 server.go:1] Version: v1.23.1")] if has_log else []
        self.log += [(time, "Skipping pod synchronization") for time in SLEEPS_AT if time < runs_at]

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds

    def status(self):
        return Status(pid=7 if self.now < self.exits_at else 0)

    def log_tail(self, _service, _lines):
        return [line for time, line in self.log if time <= self.now]


def seconds_waited(edgecore, monkeypatch):
    monkeypatch.setattr(sync_loop, "time", edgecore)
    edgecore.was_watched = sync_loop.wait_for_sync_loop(edgecore, 7, 0)
    return edgecore.now


@pytest.mark.parametrize("runs_at", SLEEPS_AT)
def test_pods_are_loaded_soon_after_the_loop_runs(runs_at, monkeypatch):
    assert runs_at < seconds_waited(StartingEdgeCore(runs_at), monkeypatch) <= runs_at + 2


def test_exit_ends_the_wait_and_a_silent_log_does_so_at_the_limit(monkeypatch):
    assert seconds_waited(StartingEdgeCore(0, exits_at=2), monkeypatch) == 2
    assert seconds_waited(StartingEdgeCore(0), monkeypatch) == 90


@pytest.mark.parametrize("lines", [[], [(0.1, "starting EdgeCore")], [(1, "E0104 03:20:00.000000 7 a.go:1] failed")]])
def test_log_that_goes_elsewhere_ends_the_wait_after_ten_seconds(lines, monkeypatch):
    edgecore = StartingEdgeCore(0, has_log=False)
    edgecore.log = lines

    assert seconds_waited(edgecore, monkeypatch) == 10
    assert not edgecore.was_watched


class StartingKubelet:
    """Its loop begins at 3 s, in a time zone that is 5 h 45 min ahead. The journal has each line `lag` seconds late."""

    def __init__(self, checked_at, listed_at, lag=0.0):
        self.now = 0
        self.lag = lag
        self.listed_at = listed_at
        self.runs_at = next((time for time in SLEEPS_AT if time >= max(checked_at, listed_at)), math.inf)
        self.log = [(3.0, "Starting kubelet main sync loop"), (checked_at, "Starting Kubelet Plugin Manager")]
        for time in SLEEPS_AT:
            if time < self.runs_at:
                self.log.append((time, "Skipping pod synchronization" + (" PLEG" if time < listed_at else "")))

    def monotonic(self):
        return self.now

    time = monotonic

    def sleep(self, seconds):
        self.now += seconds

    def log_so_far(self, _run, _lines):
        seen = sorted((line for line in self.log if line[0] + self.lag <= self.now), key=lambda line: line[0])
        return [f"I0104 05:45:{time:09.6f} 7 kubelet.go:1] {text}" for time, text in seen]

    def ask(self, _port, _request):
        return b"\nkubelet_pleg_last_seen_seconds %d" % (self.now >= self.listed_at) if self.now > 2.9 else None

    def is_proved(self, monkeypatch):
        monkeypatch.setattr(sync_loop, "time", self)
        monkeypatch.setattr(sync_loop, "systemd", self)
        monkeypatch.setattr(sync_loop, "_ask", self.ask)
        return sync_loop.wait_for_proof(Status(pid=os.getpid()), 10350)


@pytest.mark.parametrize("times", [(3.05, 3.02), (3.02, 3.05), (3.15, 3.02), (3.02, 3.5), (3.6, 3.6)])
def test_ready_kubelet_gets_its_pods_when_its_loop_wakes(times, monkeypatch):
    kubelet = StartingKubelet(*times)

    assert kubelet.is_proved(monkeypatch)
    assert kubelet.now == pytest.approx(kubelet.runs_at, abs=0.001)


@pytest.mark.parametrize("lag", [0, 0.3, 3])
@pytest.mark.parametrize("times", [(5.5, 3.02), (3.02, 5.5), (3.8, 3.8), (3.02, 99), (99, 3.02)])
def test_slow_runtime_is_no_proof_however_late_the_journal_is(times, lag, monkeypatch):
    kubelet = StartingKubelet(*times, lag)

    assert not kubelet.is_proved(monkeypatch) or (lag and kubelet.runs_at < 5)
