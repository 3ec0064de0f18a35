"""What `beehive doctor` says about the version of Kubernetes."""

from types import SimpleNamespace

import pytest

from beehive_cli.doctor.checks.installation import Check, kubernetes
from tests.support.servers import versions

NEWEST = versions.numbers(versions.NEWEST_KUBERNETES)[1]


@pytest.mark.parametrize(
    ("version", "expected"),
    [("v1.26.9", "too old"), (f"v1.{NEWEST}.99+k3s1", ""), (f"v1.{NEWEST + 1}.0-eks-1", f"is newer than 1.{NEWEST}")],
)
async def test_version_that_the_tests_do_not_cover_is_named(version, expected):
    async def get(_path):
        return {"gitVersion": version}

    (finding,) = await kubernetes(SimpleNamespace(get=get), Check("kubernetes"))
    assert expected in finding.message
    assert bool(finding.fix) == bool(expected)
