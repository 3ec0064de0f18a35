"""Connect the informer to kube-apiserver with the shipped RBAC rules."""

from pathlib import Path

import msgspec

from beehive.api.crd.upgrade_job_crd import crd
from modules.informer import Config
from tests import TOP
from tests.support.servers.apiserver import ApiServer

ACCOUNT, NAMESPACE = "beehive", "kubeedge"
RBAC = TOP / "configs" / "rbac.yaml"


def reached(server: ApiServer, directory: Path, definition: bool = True) -> tuple[Config, Config]:
    """Install the RBAC rules and optionally the CRD. Return the settings of the admin and of the ServiceAccount."""
    token = server.service_account_token(ACCOUNT, NAMESPACE, RBAC)
    if definition:
        install(server)
    account, admin = directory / "token", directory / "admin-token"
    account.write_text(f"{token}\n")
    admin.write_text(server.admin_token)
    base = Config(server=server.url, ca_file=str(server.ca_file), namespace=NAMESPACE)
    return (
        msgspec.structs.replace(base, token_file=str(admin)),
        msgspec.structs.replace(base, token_file=str(account)),
    )


def install(server: ApiServer) -> None:
    server.apply(crd())
    server.kubectl("wait", "--for=condition=Established", f"crd/{crd()['metadata']['name']}", "--timeout=30s")  # type: ignore[index]
