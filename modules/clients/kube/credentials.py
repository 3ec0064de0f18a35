"""Has kubernetes-asyncio turn a kubeconfig's user into credentials, without importing that library's API models.

Its package imports some 800 modules, which takes longer than the rest of a command. Its kubeconfig loader uses none.
"""

import functools
import importlib.util
import sys
from types import ModuleType, SimpleNamespace
from typing import Any

_PACKAGE = "kubernetes_asyncio"


@functools.cache
def import_loader() -> ModuleType:
    """Import only `kube_config` from the Kubernetes client library, without the rest of the library.

    Its parent package is replaced by an empty one for the duration, so a later import still gets the whole library.
    """
    # `spec` is None if the library is already imported or not installed. No stand-ins are needed then.
    spec = None if _PACKAGE in sys.modules else importlib.util.find_spec(_PACKAGE)
    if spec:
        # The loader imports these two names from the library's `client` package, which would load all API models.
        client = ModuleType(f"{_PACKAGE}.client")
        vars(client).update(ApiClient=object, Configuration=object)
        sys.modules.update({_PACKAGE: importlib.util.module_from_spec(spec), client.__name__: client})
    try:
        from kubernetes_asyncio.config import kube_config  # noqa: PLC0415
    finally:
        if spec:
            for name in list(sys.modules):
                if name.partition(".")[0] == _PACKAGE:
                    del sys.modules[name]
    return kube_config


async def load(document: dict[str, Any]) -> SimpleNamespace:
    """Return the fields of the library's `Configuration` that a kubeconfig sets. Its errors become ValueError."""
    loader = import_loader()
    unset = dict.fromkeys(("host", "ssl_ca_cert", "cert_file", "key_file", "tls_server_name", "proxy"))
    loaded = SimpleNamespace(**unset, verify_ssl=True, api_key={})
    try:
        await loader.load_kube_config_from_dict(document, client_configuration=loaded)
    except loader.ConfigException as error:
        raise ValueError(str(error)) from None
    return loaded
