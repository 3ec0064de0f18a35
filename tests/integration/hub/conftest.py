"""Runs the hub's contract on both topologies: in the controller's process, and as a separate hub behind NATS."""

import pytest

from tests.support.hub import loopback


@pytest.fixture(params=["one process", pytest.param("separate hub", marks=pytest.mark.exhaustive)])
def topology(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Make `loopback.hub` start each of the two topologies. `tests/support/hub/channel.py` has marks for others."""
    if request.param == "separate hub":
        monkeypatch.setattr(loopback, "SEPARATE", True)
    return request.param
