"""With the same configuration, the host's image client makes the same requests as a real containerd for the kubelet.

No registry has the image, so that both try every source. `{root}` is where containerd sees the host's files.
"""

import asyncio
import base64
import contextlib
import ssl
import subprocess
from pathlib import Path

import pytest
import trustme

from beehive.errors import BeehiveError
from modules.clients.images import Access, ImageRequest, parse_repository, resolve
from modules.clients.images.runtime import containerd_config, registry_sources
from modules.clients.images.runtime.files import RuntimeFiles
from tests.support.servers.containerd import containerd, for_this_version, version
from tests.support.upgrader.fake_registry import FakeRegistry, FakeResponse

CRI = 'plugins."io.containerd.grpc.v1.cri"'
CONFIG, CERTS = "etc/containerd/config.toml", "etc/containerd/certs.d"
BY_DIRECTORY = {CONFIG: f'[{CRI}.registry]\nconfig_path = "{{root}}/{CERTS}"'}
HOSTS = f"{CERTS}/{{origin}}/hosts.toml"
LOGIN = '{{username = "bee", password = "hive"}}'
ANY = "0.0.0.0"
"""An address that reaches the test's own servers, but to which containerd's rules for loopback do not apply."""
NOTHING_ELSE = 'server = "http://{b}"\n'

CASES = {
    "mirrors in their order, with paths and headers": (
        BY_DIRECTORY | {HOSTS: f"""{NOTHING_ELSE}
            [host."http://{{b}}/proxy/"]
            header = {{{{x-tenant = "north"}}}}
            [host."http://{{a}}/exact"]
            override_path = true
            [host."http://{{a}}/v2"]
            capabilities = ["Pull", "RESOLVE"]
            [host."http://{{a}}/only-by-digest"]
            capabilities = ["pull"]
            [host."http://{{a}}/empty"]
            capabilities = []"""},
        ["b /proxy/v2 north", "a /exact", "a /v2", "a /empty/v2", "b /v2"],
    ),
    "imports": (
        {
            CONFIG: 'imports = ["{root}/etc/containerd/conf.d/*.toml", "config.toml"]',
            "etc/containerd/conf.d/10.toml": 'version = 2\nimports = ["../more.toml"]',
            "etc/containerd/more.toml": f'version = 2\n[{CRI}]\nsnapshotter = "native"\ncni.conf_dir = "{{root}}/cni"\n'
            f'registry.mirrors."*".endpoint = ["{{a}}"]\nregistry.configs."{{a}}".auth = {LOGIN}',
        },
        ["a /v2 bee:hive", "origin /v2"],
    ),
    "client certificates in Docker's layout": (
        {
            CONFIG: f'[{CRI}.registry]\nconfig_path = "{{root}}/{CERTS}:{{root}}/etc/docker/certs.d"',
            **{f"etc/docker/certs.d/{{mutual}}/{name}": f"{{{name[-3:]}}}" for name in ("ca.crt", "my.cert", "my.key")},
        },
        ["mutual /v2 edge-1"],
    ),
    "client certificates in hosts.toml": (
        BY_DIRECTORY | {
            HOSTS: NOTHING_ELSE + '[host."{mutual}"]\nca = ["ca.crt"]\nclient = [["my.cert", "my.key"]]\n'
            '[host."https://{mutual}/one-file"]\nskip_verify = true\nclient = "both.pem"',
            f"{CERTS}/{{origin}}/ca.crt": "{crt}", f"{CERTS}/{{origin}}/my.cert": "{ert}",
            f"{CERTS}/{{origin}}/my.key": "{key}", f"{CERTS}/{{origin}}/both.pem": "{ert}{key}",
        },
        ["mutual /v2 edge-1", "mutual /one-file/v2 edge-1", "b /v2"],
    ),
    "an untrusted mirror is not used": (
        BY_DIRECTORY | {HOSTS: NOTHING_ELSE + '[host."https://{tls}"]'},
        ["b /v2"],
    ),
    "_default keeps the logins": (
        {
            CONFIG: BY_DIRECTORY[CONFIG] + f'\nconfigs."{{b}}".auth = {LOGIN}\nauths."http://{{a}}" = {LOGIN}',
            f"{CERTS}/_default/hosts.toml": NOTHING_ELSE + '[host."http://{a}"]',
        },
        ["a /v2 bee:hive", "b /v2 bee:hive"],
    ),
    "the directory with underscores comes first": (
        BY_DIRECTORY | {
            HOSTS: 'server = "http://{a}/colon"', f"{CERTS}/_default/hosts.toml": 'server = "http://{a}/default"',
            f"{CERTS}/{{underscored}}/hosts.toml": NOTHING_ELSE + '[host."http://{a}/underscores"]',
        },
        ["a /underscores/v2", "b /v2"],
    ),
    "an invalid hosts.toml leaves the certificates": (
        BY_DIRECTORY | {
            f"{CERTS}/{{mutual}}/hosts.toml": '[host."http://{a}"]\ncapabilities = ["fetch"]',
            **{f"{CERTS}/{{mutual}}/{name}": f"{{{name[-3:]}}}" for name in ("ca.crt", "my.cert", "my.key")},
        },
        ["mutual /v2 edge-1"],
    ),
    "the table of mirrors hides the directories": (
        {
            CONFIG: f"""[{CRI}.registry]
                mirrors."*".endpoint = ["http://{{b}}"]
                mirrors."{{origin}}".endpoint = ["{{a}}/exact", "https://{{mutual}}", "http://{{origin}}", "{{b}}"]
                [{CRI}.registry.configs."{{mutual}}".tls]
                ca_file = "{{real}}/ca.crt"
                cert_file = "{{real}}/my.cert"
                key_file = "{{real}}/my.key" """,
            HOSTS: 'server = "http://{a}/directory"', "ca.crt": "{crt}", "my.cert": "{ert}", "my.key": "{key}",
        },
        ["a /exact", "mutual /v2 edge-1", "origin /v2", "b /v2"],
    ),
    "a registry on loopback needs no TLS": ({CONFIG: ""}, ["origin /v2"]),
}  # fmt: skip
ON_CONTAINERD_2 = {
    "client certificates in Docker's layout": [],
    "the table of mirrors hides the directories": ["a /exact", "origin /v2", "b /v2"],
}
"""containerd 2.4 uses neither a list in `config_path` nor `configs.*.tls`. Beehive does, as containerd 1 does."""
_QUICK = ("mirrors in their order, with paths and headers", "imports", "client certificates in Docker's layout")


@contextlib.asynccontextmanager
async def registries(directory, requests):
    """Run the registries, which ask for a login and then have no image. Yield the values for the files."""
    authority = trustme.CA()
    client = authority.issue_cert("edge-1", common_name="edge-1")
    tls, mutual = (ssl.create_default_context(ssl.Purpose.CLIENT_AUTH) for _ in range(2))
    for context in (tls, mutual):
        authority.issue_cert("127.0.0.1", ANY).configure_cert(context)
    authority.configure_trust(mutual)
    mutual.verify_mode = ssl.CERT_REQUIRED

    def answering(name):
        def answer(asked, _):
            path, _, query = asked.path.partition("/team/package/manifests/v1.23.0")
            login = base64.b64decode(asked.headers.get("authorization", "").removeprefix("Basic ")).decode()
            if name in values["asking"] and not login:
                return FakeResponse(401, {"WWW-Authenticate": 'Basic realm="test"'})
            assert ("ns=" in query) == (values[name] != values["image"]), asked.path
            requests.append(" ".join(filter(None, (name, path, login, asked.headers.get("x-tenant"), asked.client))))
            return FakeResponse(404)

        return answer

    pems = {"crt": authority.cert_pem, "ert": client.cert_chain_pems[0], "key": client.private_key_pem}
    values = {name: pem.bytes().decode() for name, pem in pems.items()}
    async with contextlib.AsyncExitStack() as stack:
        for name, context in {"origin": None, "a": None, "b": None, "tls": tls, "mutual": mutual}.items():
            registry = await stack.enter_async_context(FakeRegistry(directory).running(context))
            registry.change, values[name] = answering(name), registry.address
        values["mutual"] = values["mutual"].replace("127.0.0.1", ANY)
        values["underscored"] = values["origin"].replace(":", "_") + "_"
        yield values


def write(root: Path, files, values):
    for name, text in files.items():
        path = root / name.format(**values)
        path.parent.mkdir(parents=True, exist_ok=True)
        content = text
        if name == CONFIG:  # These keep containerd from touching anything outside the test's directory.
            top, table, rest = text.partition("[plugins")
            own = f'[{CRI}]\nsnapshotter = "native"\ncni.conf_dir = "{root}/cni"\n'
            content = f'version = 2\ndisabled_plugins = ["io.containerd.internal.v1.opt"]\n{top}\n{own}{table}{rest}'
        if content.startswith("version = 2"):
            content = for_this_version(content)
        path.write_text(content.format(real=root, **values))


@pytest.mark.root(reason="containerd's CRI needs root")
@pytest.mark.parametrize(
    "case", [pytest.param(name, marks=() if name in _QUICK else pytest.mark.exhaustive) for name in CASES]
)
async def test_same_requests_as_containerd(tmp_path_factory, monkeypatch, case):
    monkeypatch.setenv("NO_PROXY", "*")
    root, requests, (files, expected) = tmp_path_factory.mktemp("c"), [], CASES[case]
    async with registries(root, requests) as values:
        values["image"] = values["mutual" if expected == ["mutual /v2 edge-1"] else "origin"]
        values["asking"] = [one.split()[0] for one in expected if "bee:hive" in one]
        image = f"{values['image']}/team/package"

        def pull():
            with containerd(root, root / CONFIG) as real:
                return real.pull(f"{image}:v1.23.0")

        write(root, files, values | {"root": str(root)})
        error = await asyncio.to_thread(pull)
        theirs, requests[:] = list(requests), []
        write(root, files, values | {"root": ""})
        mirrors, origins = registry_sources(root, parse_repository(image))
        request = ImageRequest(image=image, version="v1.23.0", tag="v1.23.0", architecture="amd64")
        with pytest.raises(BeehiveError):
            await resolve(request, [*mirrors, *origins], access=Access(attempts=1))
    assert theirs == (expected if version().startswith("1.") else ON_CONTAINERD_2.get(case, expected)), error
    assert requests == expected


@pytest.mark.root
def test_file_that_containerd_writes_itself_has_the_same_meaning(tmp_path):
    """containerd 2.3 and later write version 4, which has the socket in another place."""
    write(
        tmp_path, {CONFIG: f'root = "/data"\n[grpc]\naddress = "/run/own.sock"\n{BY_DIRECTORY[CONFIG]}'}, {"root": ""}
    )
    dumped = subprocess.check_output(["containerd", f"--config={tmp_path / CONFIG}", "config", "dump"])
    (tmp_path / CONFIG).write_bytes(dumped)
    found = containerd_config.load(RuntimeFiles(tmp_path), tmp_path / CONFIG)
    assert (found.root, found.socket, found.registries.config_path) == ("/data", "/run/own.sock", f"/{CERTS}")
