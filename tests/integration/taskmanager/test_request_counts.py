"""Count the API requests of a rollout.

Unlike timings, counts are stable on a busy machine, and reveal a regression before a user would notice it. `make bench
NAME=wave` measures the timings.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from benchmarks.wave import wave
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import RolloutEnvironment
from tests.support.servers.apiserver import ApiServer

NODES = names(1000)


@pytest.fixture
def field(own_apiserver: ApiServer, tmp_path: Path) -> Iterator[RolloutEnvironment]:
    made = RolloutEnvironment(own_apiserver, tmp_path, NODES)
    try:
        cloud = made.add_cloud(lease={}, taskmanager={})
        cloud.start()
        cloud.wait_until_ready()
        yield made
    finally:
        made.end()


@pytest.mark.exhaustive
@pytest.mark.timeout(300)
def test_rollout_patches_each_node_twice_and_job_rarely(field: RolloutEnvironment) -> None:
    figures, made, _ = wave(field, field.clouds[0])
    assert made["PATCH nodes"] == 2 * len(NODES)
    assert made["PATCH nodeupgradejobs/status"] <= 0.1 * len(NODES)
    assert made["PATCH nodeupgradejobs"] <= 2, "the finalizer is added and removed"
    assert figures["KB of job rewritten per node"] <= 20
    assert figures["reports per node"] >= 4, "as many as our edge says; what is late is repeated"
