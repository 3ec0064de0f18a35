"""The hub's HTTPS application, called without a socket."""

import asyncio
from collections import Counter
from typing import Any

from beehive.environment import Environment
from beehive.messages.tasks import TaskReport
from modules.cloudhub.config import Config
from modules.cloudhub.credentials.cert_store import CertStore
from modules.cloudhub.credentials.enrolment import Enrolment
from modules.cloudhub.credentials.pod_join import PodJoin
from modules.cloudhub.credentials.secret_store import SecretStore
from modules.cloudhub.mirror.api import MirrorApi
from modules.cloudhub.ports.routes import Services, application
from tests.support.hub.loopback import Secrets

VERDICT = (
    b'{"UpgradeID":"job-1","HistoryID":"11111111-1111-4111-8111-111111111111.0","NodeName":"edge-a",'
    b'"FromVersion":"v1.22.0","ToVersion":"v1.23.0","Status":"upgrade_success","Reason":""}'
)
NAME = (("commonName", "system:node:edge-a"),)


class AlwaysStored:
    """A fake PendingPosts that reports every POST as stored."""

    def __init__(self) -> None:
        self.reports: list[TaskReport] = []

    async def ask(self, node: str, report: TaskReport) -> str:
        assert node == "edge-a"
        self.reports.append(report)
        return "seen"


def offline_application() -> Any:
    secrets, config, environment = Secrets(), Config(), Environment()

    async def ask(request: Any) -> Any:
        return secrets.put(request) if hasattr(request, "data") else secrets.get(request)

    async def knows(_: str) -> bool:
        return True

    secret_store = SecretStore(ask, config.secrets)
    cert_store = CertStore(secret_store, config, environment)
    asyncio.run(cert_store.load())
    enrolment = Enrolment(
        secret_store, cert_store, environment, 86400.0, Counter(), lambda _, __: None, PodJoin("", ask, cert_store)
    )
    mirror = MirrorApi(None, cert_store, lambda *_: None)
    return application(Services(enrolment, cert_store, AlwaysStored(), knows, environment, lambda *_: None, mirror))  # type: ignore[arg-type]


async def answer(app: Any, scope: dict[str, Any], body: bytes) -> int:
    status: list[int] = []
    parts: list[dict[str, Any]] = [
        {"type": "http.request", "body": body[:10], "more_body": True},
        {"type": "http.request", "body": body[10:]},
    ]

    async def receive() -> dict[str, Any]:
        if not parts:
            return {"type": "http.disconnect"}
        return parts.pop(0)

    async def send(message: dict[str, Any]) -> None:
        if message["type"] == "http.response.start":
            status.append(message["status"])

    await app(scope, receive, send)
    (one,) = status
    return one
