"""A kubeconfig's refresh token goes only to an issuer whose certificate is trusted."""

import base64
import ssl

import pytest
import trustme
from aiohttp import test_utils, web

from modules.clients.kube import credentials


@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # The Kubernetes library uses older calls of aiohttp.
@pytest.mark.parametrize("trusted_by", ["nothing", "system", "file", "data"])
async def test_issuer_is_verified(tmp_path, monkeypatch, trusted_by):
    received = []

    async def answer(request):
        received.append((await request.post()).get("refresh_token"))
        return web.json_response({"token_endpoint": str(request.url), "id_token": "new", "refresh_token": "next"})

    ca, context, app = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), web.Application()
    ca.issue_cert("127.0.0.1").configure_cert(context)
    ca.cert_pem.write_to_path(ca_file := str(tmp_path / "ca.crt"))
    app.router.add_route("*", "/{path:.*}", answer)
    monkeypatch.setenv("no_proxy", "*")
    if trusted_by == "system":
        monkeypatch.setenv("SSL_CERT_FILE", ca_file)
    config = {"client-id": "kubectl", "client-secret": "", "refresh-token": "first"} | {
        "file": {"idp-certificate-authority": ca_file},
        "data": {"idp-certificate-authority-data": base64.b64encode(ca.cert_pem.bytes()).decode()},
    }.get(trusted_by, {})
    document = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": "https://cluster.example"}}],
        "users": [{"name": "a", "user": {"auth-provider": {"name": "oidc", "config": config}}}],
    }
    issuer = test_utils.TestServer(app)
    await issuer.start_server(ssl=context)
    async with issuer:
        config["idp-issuer-url"] = str(issuer.make_url("/"))
        if trusted_by == "nothing":
            with pytest.raises(ValueError, match="idp-certificate-authority"):
                await credentials.load(document)
            assert not received
        else:
            assert (await credentials.load(document)).api_key == {"BearerToken": "Bearer new"}
            assert received[-1] == "first"
