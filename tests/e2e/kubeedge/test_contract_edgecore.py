"""KubeEdge's own EdgeCore and keadm pass the contract that their stand-ins are held to."""

import os
from pathlib import Path

import pytest

from tests.support.contracts.edgecore import EdgeCoreContract

pytestmark = pytest.mark.skipif(not os.environ.get("KUBEEDGE_BIN"), reason="KUBEEDGE_BIN names no release programs")


class TestRealPrograms(EdgeCoreContract):
    @pytest.fixture
    def programs(self):
        return lambda name, version: Path(os.environ["KUBEEDGE_BIN"], version, name).absolute()
