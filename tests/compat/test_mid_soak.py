"""A rollout in mid-soak goes to the previous release and back."""

import msgspec
import pytest
from msgspec.structs import replace

from beehive.api.objects.noderollout import RolloutStatus
from beehive.environment import from_rfc3339
from tests.compat.released import PREVIOUS, Released
from tests.support.rollouts.cases import SOAK, soaking

pytestmark = pytest.mark.history


@pytest.mark.slow
def test_interrupted_soak_is_neither_cut_short_nor_lost(tmp_path):
    sim = soaking()
    sim.run(SOAK / 2)
    sim.leave("a", shuts_down=True)
    sim.run()
    sim.run(10 * SOAK)
    sim.come_back("a")
    sim.run()
    (tmp_path / "input").write_bytes(msgspec.json.encode((sim.rollout, sim.nodes, sim.reported, sim.now)))
    old = Released(PREVIOUS, tmp_path / "old")
    status = msgspec.json.decode(old.run("tests.compat.rollout_pass", tmp_path / "input"), type=RolloutStatus)
    assert from_rfc3339(status.stages[0].soak_end_time) - sim.now == pytest.approx(SOAK / 2, abs=100)

    sim.rollouts["north"] = replace(sim.rollout, status=status)
    sim.run(SOAK / 2 - 200)
    assert sim.status.reason == "Soaking"
    sim.run(200)
    assert (sim.status.phase, sim.status.revision) == ("Completed", 1)
