"""Tests that a power loss during an upgrade or rollback leaves a working old or new version, on ext4 under systemd.

Both single-file and directory targets are covered. `make test-system` cuts the power at a sample of pause points. The
exhaustive tests cut it around every write of keadm's record and at every twelfth other pause point, or at every pause
point with `BEEHIVE_CUTS=all`.
"""

import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.hosts.cuts import SHAPES, Cut, Matrix, is_boundary, random_cuts, recover_all
from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.forge import HostFactory
from tests.support.servers.standins import Variant, standin

_ALL = os.environ.get("BEEHIVE_CUTS") == "all"
_RANDOM = 40 if _ALL else 12
RUNS = {"upgrade": (Variant.GOOD, 150 if _ALL else 25), "rollback": (Variant.CRASHING, 200 if _ALL else 35)}
"""The new version's behaviour and the minimum number of pause points to try, for each run."""


def chosen(cut: Cut) -> bool:
    return _ALL or is_boundary(cut) or cut.number % 12 == 0


Note = Callable[[str, object], None]


def judge(matrix: Matrix, note: Note) -> None:
    note("cuts", "\n".join(matrix.lines()))
    assert not matrix.wrong, f"{len(matrix.wrong)} cuts ended wrong:\n" + "\n\n".join(matrix.wrong[:5])


@pytest.mark.parametrize("run", RUNS)
@pytest.mark.timeout(600)
def test_sample_of_power_losses_leaves_a_working_version(forge, run, record_property):
    matrix = recover_all(forge, run, standin(NEW, RUNS[run][0]), standin(OLD), lambda cut: cut.number % 36 == 20)
    judge(matrix, record_property)
    assert sum(matrix.ends.values()) >= 4
    assert (matrix.ends[run, "new"] > 0) == (run == "upgrade")


@pytest.mark.exhaustive
@pytest.mark.parametrize("run", RUNS)
@pytest.mark.parametrize("kind", SHAPES)
@pytest.mark.timeout(3600 if _ALL else 900)
def test_power_loss_at_any_point_leaves_a_working_version(
    forge: HostFactory, kind: str, run: str, record_property: Note
) -> None:
    name, (variant, least) = f"{run} {kind}", RUNS[run]
    matrix = recover_all(forge, name, standin(NEW, variant), standin(OLD), chosen, SHAPES[kind])
    judge(matrix, record_property)
    tried, new = sum(matrix.ends.values()), matrix.ends[name, "new"]
    assert tried > least
    if variant is Variant.GOOD:
        assert new > tried * 2 / 3, "a good version gets through a cut"
    else:
        assert new == 0, "a version that crashes is never left behind"


@pytest.mark.exhaustive
@pytest.mark.timeout(1500)
def test_random_power_losses_including_during_recovery(forge: HostFactory, record_property: Note) -> None:
    matrix = Matrix()
    good, bad, old = standin(NEW), standin(NEW, Variant.CRASHING), standin(OLD)
    with ThreadPoolExecutor(2) as workers:
        for done in [
            workers.submit(
                random_cuts, forge, seed, bad if seed % 3 == 2 else good, old, matrix, list(SHAPES)[seed % 2]
            )
            for seed in range(_RANDOM)
        ]:
            done.result()
    judge(matrix, record_property)
    assert sum(matrix.ends.values()) == _RANDOM
