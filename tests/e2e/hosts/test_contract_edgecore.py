"""The stand-ins for EdgeCore and keadm pass the contract of the real programs."""

import socket

import httpx
import pytest

from tests.support.contracts.edgecore import OLD, EdgeCoreContract
from tests.support.servers import standins
from tests.support.tools.waiting import wait_until


class TestStandIns(EdgeCoreContract):
    @pytest.fixture
    def programs(self):
        return lambda name, version: getattr(standins, name)(version)

    def test_stand_in_needs_port_10350_and_is_healthy_without_a_hub(self, host):
        """This is outside the contract because the real program opens the port only with a container runtime."""
        host.layout.config.write_text("kind: EdgeCore\n")
        with host.network.call(socket.create_server, ("127.0.0.1", 10350)):
            assert host.start("edgecore", OLD).wait(60) == 1
        host.serve(OLD)
        wait_until(host.layout.database.with_name("running").exists, "it has started", 60, seen=host.log)
        assert host.network.call(httpx.get, "http://127.0.0.1:10350/healthz", trust_env=False).text == "ok"
