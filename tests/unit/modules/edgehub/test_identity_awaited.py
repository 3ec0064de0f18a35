"""Tests that a host without an identity logs the reason once and keeps waiting for one."""

import asyncio
import logging
from pathlib import Path

import pytest

from beehive.environment import Environment
from beehive.journal import Journal
from modules.edgehub.config import Config
from modules.edgehub.module import EdgeHub
from tests.support.fakes.peers import alone

pytestmark = pytest.mark.virtual_time


async def test_missing_identity_is_logged_once(
    tmp_path: Path, environment: Environment, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING, "beehive.edgehub")
    made = EdgeHub(Config(identity=str(tmp_path / "pki")), environment, Journal(tmp_path / "journal"))
    async with alone(made) as peers:
        await asyncio.sleep(600)
        assert "beehive edge join" in peers.module.waits_for
    warnings = [one for one in caplog.records if one.message == "this host cannot connect to the cloud"]
    assert len(warnings) == 1
    assert "beehive edge join" in warnings[0].reason  # type: ignore[attr-defined]
