"""A real HAProxy ends TLS in front of the hub, as an ingress does by default."""

import socket

import pytest
import trustme

from beehive.errors import BeehiveError
from modules.edgehub import identity
from modules.edgehub.client import Dial, dial
from modules.edgehub.clock import hub_time
from modules.edgehub.join import join
from tests.support.hub.loopback import hub
from tests.support.servers.processes import Daemon, free_ports

pytestmark = pytest.mark.root


@pytest.mark.parametrize("to_hub", ["", "ssl verify none"], ids=["plain", "encrypted again"])
async def test_errors_name_its_certificate_and_ask_for_passthrough(tmp_path, request, to_hub):
    certificate, (port,) = tmp_path / "ingress.pem", free_ports(1)
    trustme.CA().issue_cert("127.0.0.1", common_name="Ingress").private_key_and_cert_chain_pem.write_to_path(
        certificate
    )
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        _, context = identity.load(await cloud.join("edge-a", tmp_path / "a"))
        (tmp_path / "haproxy.cfg").write_text(
            f"global\n maxconn 100\nlisten ingress\n mode http\n bind 127.0.0.1:{port} ssl crt {certificate}\n"
            f" server hub 127.0.0.1:{cloud.module.https_port} {to_hub}\n"
        )
        proxy = Daemon("haproxy", ["haproxy", "-db", "-f", tmp_path / "haproxy.cfg"], tmp_path)
        request.addfinalizer(proxy.kill)
        proxy.start(lambda: not socket.create_connection(("127.0.0.1", port)).close())
        for attempt in (
            lambda: join(f"https://127.0.0.1:{port}", cloud.secrets.token(), "edge-b", tmp_path / "b"),
            lambda: hub_time(f"https://127.0.0.1:{port}", context),
            lambda: dial(Dial(f"127.0.0.1:{port}", "edge-a", "project", 60), context),
        ):
            with pytest.raises(BeehiveError, match=r"presented the certificate 'CN=Ingress.*TLS passthrough"):
                await attempt()
