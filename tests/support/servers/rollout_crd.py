"""Installs the CRD of NodeRollouts on a real API server."""

from beehive.api.crd.noderollout_crd import NAME
from tests.support.samples.noderollouts import CRD, ROLLOUTS
from tests.support.servers.apiserver import ApiServer
from tests.support.tools.waiting import wait_until


def install(server: ApiServer) -> None:
    """Install the shipped CRD, and wait until rollouts are served."""
    server.kubectl("apply", "-f", str(CRD))
    server.kubectl("wait", "--for=condition=Established", f"crd/{NAME}", "--timeout=60s")
    wait_until(lambda: server.request("GET", ROLLOUTS).status == 200, "the API server to serve rollouts", 60)
