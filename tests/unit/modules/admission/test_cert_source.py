"""The webhook keeps serving while the source of its certificate is unavailable."""

from pathlib import Path

from beehive.config import Duration
from modules.admission.certificates import make_ca, make_server
from modules.admission.config import Files
from modules.admission.module import Admission
from tests.support.admission.serving import ENVIRONMENT, JSON, Secrets, answering, client, config
from tests.support.fakes.peers import alone
from tests.support.tools.waiting import until


async def test_api_outage_keeps_webhook_ready() -> None:
    secrets = Secrets()
    module = Admission(config(resync_interval=Duration(0.05)), ENVIRONMENT)
    async with alone(module, name="admission", environment=ENVIRONMENT) as peers:
        answering(peers, secrets)
        await until(lambda: module.webhook is not None and peers.module.waits_for == "")
        secrets.away = 3
        await until(lambda: secrets.away == 0)
        assert module.warning.startswith("keeps serving its previous certificate: ")
        await until(lambda: module.warning.startswith("v1alpha1 jobs fail"))  # its only other warning
        assert peers.module.waits_for == ""
        async with client(module) as http:
            assert (await http.post("/validate", content=b"{}", headers=JSON)).status_code == 400


async def test_missing_key_file_warns_until_restored(tmp_path: Path) -> None:
    ca = make_ca(ENVIRONMENT.now())
    server = make_server(ca, ("127.0.0.1",), ENVIRONMENT.now(), 3600)
    content = {"certificate": server.certificate, "key": server.key, "ca": ca.certificate}
    for name, data in content.items():
        (tmp_path / name).write_bytes(data)
    files = Files(**{name: str(tmp_path / name) for name in content})
    module = Admission(config(files=files, resync_interval=Duration(0.05)), ENVIRONMENT)
    async with alone(module, name="admission", environment=ENVIRONMENT) as peers:
        answering(peers, Secrets())
        await until(lambda: module.webhook is not None and peers.module.waits_for == "")
        (tmp_path / "key").unlink()
        await until(lambda: "No such file" in module.warning)
        assert peers.module.waits_for == "", "the hub of this process must not leave its Service"
        (tmp_path / "key").write_bytes(server.key)
        await until(lambda: module.warning.startswith("v1alpha1 jobs fail"))  # its only other warning
