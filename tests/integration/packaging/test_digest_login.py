"""The manual's way to look up digests with a Secret instead of a token in the job, against a real registry."""

import json

import pytest
import yaml
from msgspec.structs import replace

from beehive.config import Source, load
from beehive.messages.images import Digests, LookUpDigests
from beehive.runtime.process import sections
from modules.digests.module import DigestsModule
from modules.registry import MODULES
from shipping.manifests import render
from tests import TOP
from tests.support.fakes.peers import alone
from tests.support.servers.build import HELM, build
from tests.support.servers.images import installation_package
from tests.support.servers.registry import PASSWORD, USER


@pytest.fixture
def documented(tmp_path):
    """The settings that the documented values render, whose file must be in the mounted Secret."""
    section = (TOP / "docs/run/security.md").read_text().split("### A registry login")[1]
    (tmp_path / "values.yaml").write_text(section.split("```")[1].removeprefix("yaml"))
    rendered = yaml.safe_load_all(render(build(HELM), "--values", str(tmp_path / "values.yaml")))
    objects = {(one["kind"], one["metadata"]["name"]): one for one in rendered}
    config = load(sections(MODULES), Source(text=objects["ConfigMap", "beehive-config"]["data"]["cloud.yaml"]))[
        "digests"
    ]
    (container,) = objects["Deployment", "beehive"]["spec"]["template"]["spec"]["containers"]
    mounts = {one["name"]: one["mountPath"] for one in container["volumeMounts"]}
    assert config.auth_file == f"{mounts['secret-registry-login']}/.dockerconfigjson"
    return config


async def test_login_is_read_for_each_lookup(documented, secure_registry, tmp_path):
    host, file = secure_registry.address, tmp_path / "login"
    (tmp_path / "edgecore").write_text("program")
    secure_registry.push("looked/up", "v1.0.0", installation_package(tmp_path / "edgecore"))
    config = replace(documented, hosts=(host,), ca_file=str(secure_registry.ca_file), auth_file=str(file))
    request = LookUpDigests(host=host, token="", image=f"{host}/looked/up", version="v1.0.0")
    async with alone(DigestsModule(config)) as peers:

        async def look_up(registry, password):
            file.write_text(json.dumps({"auths": {registry: {"username": USER, "password": password}}}))
            return await peers.ask(request, 60)

        assert "(digests.authFile) cannot be read" in (await peers.ask(request, 60)).reason
        assert "or digests.authFile" in (await look_up("other.example", PASSWORD)).reason
        assert "check digests.authFile" in (await look_up(host, "wrong")).reason
        assert isinstance(await look_up(host, PASSWORD), Digests)
