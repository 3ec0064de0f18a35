"""Which pull Secrets the cloud reads with the chart's permissions, and which logins it takes from them."""

import base64
import json

from beehive.environment import Environment
from beehive.messages.logins import ReadLogins
from beehive.runtime.tracing import format_body
from modules.informer import Config
from modules.informer.module import Informer
from tests.support.fakes.peers import alone
from tests.support.fleets.installed_chart import OWN, helm_install

LABELLED = {"beehive/pull-secret": "true"}
AUTHS = {
    "https://index.docker.io/v1/": "hub", "a.example": "a", "a.example/team": "team", "*.b.example": "any-b",
    "c.example:5000": "c", "unused.example": "unused",
}  # fmt: skip
EXPECTED = {
    "nginx": ["hub", "second"], "a.example/team/app:1": ["team", "a"], "a.example/teammate": ["team", "a"],
    "x.b.example/app": ["any-b"], "c.example:5000/app": ["c"], "c.example/app": [], "y.x.b.example/app": [],
    "x.b.example:444/app": [], "a.example.other.example/app": [], "other.example/a.example": [],
}  # fmt: skip


def add_secret(server, reference, auths, labels=LABELLED, kind="kubernetes.io/dockerconfigjson"):
    namespace, name = reference.split("/")
    logins = {key: {"auth": base64.b64encode(f"{user}:hidden".encode()).decode()} for key, user in auths.items()}
    data = {".dockerconfigjson": json.dumps({"auths": logins})}
    metadata = {"name": name, "namespace": namespace, "labels": labels}
    server.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": kind, "stringData": data})


async def test_only_offered_secrets_are_read_and_a_login_is_only_for_its_registry(own_apiserver, tmp_path):
    server = own_apiserver
    for namespace in ("apps", "no-role", "other"):
        server.kubectl("create", "namespace", namespace)
        add_secret(server, f"{namespace}/first", AUTHS)
    add_secret(server, "apps/second", {"docker.io": "second"})
    add_secret(server, "apps/unlabelled", AUTHS, labels={})
    add_secret(server, "apps/opaque", AUTHS, kind="Opaque")
    helm_install(server, tmp_path, "pullSecrets.namespaces={apps}", "webhook.enabled=false")
    assert "pullSecretNamespaces:\n      - apps" in server.kubectl("get", "configmap/beehive-config", *OWN, "-oyaml")
    (tmp_path / "token").write_text(server.kubectl("create", "token", "beehive", *OWN).strip())
    access = {"server": server.url, "token_file": str(tmp_path / "token"), "ca_file": str(server.ca_file)}
    config = Config(**access, pull_secret_namespaces=("apps", "no-role"))
    async with alone(Informer(config, Environment()), ready=False) as peers:

        async def read(*secrets, images=("nginx",)):
            return await peers.ask(ReadLogins(secrets=secrets, images=images), 60)

        for image, users in EXPECTED.items():
            found = await read("apps/first", "apps/second", images=(image,))
            assert ([one.username for one in found.items], found.problem) == (users, ""), image
        found = await read("apps/first")
        assert found.items[0].password == "hidden"
        assert "hidden" not in f"{found!r} {format_body(found)}"

        problems = {
            "other/first": "add other to the chart's pullSecrets.namespaces",
            "no-role/first": "may not read Secrets in no-role",
            "apps/unlabelled": "is missing or not labelled; run: kubectl -n apps label secret unlabelled beehive/",
            "apps/absent": "is missing or not labelled",
            "apps/opaque": "is not a kubernetes.io/dockerconfigjson",
            "apps/../other/first": "is not of the form NAMESPACE/NAME",
        }
        for reference, expected in problems.items():
            refused = await read("apps/first", reference)
            assert (refused.items, refused.is_transient, expected in refused.problem) == ((), False, True), refused
