"""Rollbacks on booted hosts that have changed since the backup. `rollback_cases.py` has the events and the rules.

`BEEHIVE_RELEASE=0.5.0` runs the hosts on the source of that release.
"""

import os
import shutil

import pytest

from tests.compat.released import RELEASES, Released
from tests.support.hosts.packages import DebHost
from tests.support.hosts.rollback_cases import EVENTS, RollbackCase
from tests.support.tools.seeds import seeds

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(1200)]


@pytest.fixture
def host(forge, tmp_path):
    made = DebHost(forge)
    for release in RELEASES:
        if release.version == os.environ.get("BEEHIVE_RELEASE"):
            source = Released(release, tmp_path / "source").directory
            source.chmod(0o755)
            made.machine.binds["/opt/beehive"] = source
            for unit in (source / "configs/systemd").iterdir():
                shutil.copy(unit, made.machine.path("/etc/systemd/system"))
    yield made
    made.machine.remove()


@pytest.mark.parametrize("seed", seeds(len(EVENTS)))
def test_rollback_leaves_what_is_not_its_own_and_restores_the_rest(host, tmp_path, seed):
    case = RollbackCase(host, tmp_path, seed)
    try:
        case.play()
    except AssertionError as error:
        error.add_note(f"The case: {case}")
        raise
