"""Whatever Beehive changes in another library fails loudly once its target is gone."""

import importlib
import sys
from types import ModuleType, SimpleNamespace

import pytest

from modules.clients.kube import credentials
from modules.clients.patches import patch


def test_patch_of_a_name_that_is_gone_says_so_and_adds_nothing():
    library = ModuleType("library")

    with pytest.raises(ImportError, match="library has no Client, on which Beehive relies; install"):
        patch(library, "Client", object)

    assert not hasattr(library, "Client")


def test_no_oidc_issuer_is_asked_if_it_cannot_be_verified(monkeypatch):
    loader = credentials.import_loader()
    monkeypatch.delattr(loader.OpenIDRequestor, "_get_connector")
    for name in ("kubernetes_asyncio", "kubernetes_asyncio.config"):
        monkeypatch.setitem(sys.modules, name, SimpleNamespace(kube_config=loader))

    with pytest.raises(ImportError, match="OpenIDRequestor has no _get_connector"):
        credentials.import_loader.__wrapped__()


@pytest.mark.parametrize(
    ("module", "name", "methods"),
    [
        ("modules.admission.server", "_Protocol", "connection_made on_response_complete connection_lost"),
        ("modules.admission.server", "_Server", "capture_signals"),
        ("modules.cloudhub.ports.https_server", "_Protocol", "connection_made data_received connection_lost"),
        ("modules.cloudhub.ports.handshake", "_Websocket", "connection_lost"),
        ("modules.clients.kube.connection", "_FencedRequest", "send"),
        ("modules.edgehub.client", "_Connect", "process_redirect"),
        ("beehive_cli.ui.server", "_Server", "handle_exit shutdown"),
        ("beehive_demo.apiserver.server", "_Uvicorn", "startup main_loop shutdown capture_signals"),
    ],
)
def test_undocumented_class_still_has_the_methods_that_beehive_overrides(module, name, methods):
    ours = getattr(importlib.import_module(module), name)

    for method in methods.split():
        assert method in vars(ours)
        assert hasattr(ours.__base__, method)
