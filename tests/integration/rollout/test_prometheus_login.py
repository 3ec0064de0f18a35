"""Queries to a real Prometheus that requires a client certificate and a password."""

import pytest
import trustme
from msgspec.structs import replace

from beehive.errors import UnavailableError
from beehive_demo.cloud import reserved_port
from modules.rollout import config
from modules.rollout.prometheus import query
from tests.support.servers.prometheus import Prometheus

pytestmark = pytest.mark.root

PASSWORD, HASH = " pässword: 1", "$2b$04$abcdefghijklmnopqrstuuXExVD/FlWT7Ijzhk8KCSXOdZVtZhAF6"


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
async def test_certificate_and_password_are_used_and_each_refusal_names_its_cause(tmp_path):
    ca, files = trustme.CA(), {name: str(tmp_path / name) for name in ("ca", "server", "cert", "key", "user", "word")}
    client = ca.issue_cert("beehive")
    ca.cert_pem.write_to_path(files["ca"])
    ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(files["server"])
    client.cert_chain_pems[0].write_to_path(files["cert"])
    client.private_key_pem.write_to_path(files["key"])
    (tmp_path / "user").write_text("bee\n")
    (tmp_path / "word").write_text("wrong\n")
    tls = {
        "cert_file": files["server"], "key_file": files["server"], "client_ca_file": files["ca"],
        "client_auth_type": "RequireAndVerifyClientCert",
    }  # fmt: skip
    web = {"tls_server_config": tls, "basic_auth_users": {"bee": HASH}}
    server = Prometheus(tmp_path, reserved_port(ca), {}, web=web)
    try:
        anonymous = config.Prometheus(url=server.url, ca_file=files["ca"], timeout=60)
        with pytest.raises(UnavailableError, match="if it requires a client certificate"):
            await query(anonymous, "vector(1)")
        certified = replace(anonymous, cert_file=files["cert"], key_file=files["key"])
        complete = replace(certified, username_file=files["user"], password_file=files["word"])
        for refused in (certified, complete):
            with pytest.raises(UnavailableError, match=r"did not accept the login \(HTTP status 401\)"):
                await query(refused, "vector(1)")
        (tmp_path / "word").write_text(f"{PASSWORD}\r\n", encoding="utf-8")
        assert (await query(complete, "vector(1)"), await query(complete, "vector(1) > 1")) == ("{}", "")
    finally:
        server.process.stop()
