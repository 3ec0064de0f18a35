"""A kube-apiserver with the contract tests' CRDs."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from tests.support.servers.apiserver import ApiServer
from tests.support.tools.waiting import wait_until


def installed(server: ApiServer, crd: Mapping[str, Any]) -> None:
    """Install a CRD whose first version is stored, and wait until it and its schema are served."""
    assert server.request("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd).status == 201
    spec = crd["spec"]
    prefix = f"apis/{spec['group']}/{spec['versions'][0]['name']}"
    wait_until(partial(_served, server, f"/{prefix}/{spec['names']['plural']}"), "the CRD is served", 20)
    wait_until(lambda: prefix.encode() in server.request("GET", "/openapi/v3").body, "its schema is published", 20)


def _served(server: ApiServer, path: str) -> bool:
    return server.request("GET", path).status == 200
