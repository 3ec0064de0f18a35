"""An embedded API server for each test, behind a proxy that injects faults."""

from tests.support.servers.proxied_apiserver import kube, proxy, server

__all__ = ["kube", "proxy", "server"]
