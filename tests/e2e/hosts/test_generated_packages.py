"""Beehive beside plain apt-get and dnf, on generated repositories and policies. `compare_packages.py` has the rules."""

import json
from collections import Counter
from functools import partial

import pytest

from tests.support.hosts.edge import PYTHON
from tests.support.hosts.packages import DebHost, RpmHost
from tests.support.tools.seeds import seeds

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(7200)]
COMPARE = (PYTHON, "-m", "tests.support.hosts.inside.compare_packages")


@pytest.fixture
def machine(forge, request):
    made = request.param(forge).machine
    yield made
    made.remove()


def assert_agreement(done):
    assert done.returncode == 0, done.stderr
    results = [json.loads(line) for line in done.stdout.splitlines()]
    faults = [one for one in results if "fault" in one]
    assert not faults, json.dumps(faults, indent=1)
    outcomes = Counter(one["outcome"].partition(":")[0] for one in results)
    assert outcomes["upgraded"], f"every case was refused or has failed: {outcomes}"


@pytest.mark.parametrize(
    ("machine", "manager", "count"), [(DebHost, "apt", 60), (RpmHost, "dnf", 20)], indirect=["machine"]
)
def test_booted_host_ends_as_with_the_plain_package_manager(machine, manager, count):
    machine.boot()
    assert_agreement(machine.try_run(*COMPARE, manager, *map(str, seeds(count)), timeout=7000))


@pytest.mark.parametrize(
    ("machine", "manager"),
    [(partial(DebHost, with_tools=True, suite="trixie"), "apt"), (partial(RpmHost, suite="sid"), "dnf")],
    ids=["apt3", "dnf5"],
    indirect=["machine"],
)
def test_newer_package_managers_agree_too(machine, manager):
    """These hosts are not booted, because their systemd needs a machine with cgroup v2."""
    assert_agreement(machine.alone("unshare", "--net", *COMPARE, manager, *map(str, seeds(20)), timeout=7000))
