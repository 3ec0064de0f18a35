"""For generated pull Secrets, the cloud finds the logins that a real kubelet tries."""

import base64
import json
import random

import pytest

from beehive.environment import Environment
from beehive.messages.logins import ReadLogins
from modules.informer import Config
from modules.informer.module import Informer
from tests.support.fakes.peers import alone
from tests.support.servers.pulling_kubelet import NODE, pulling_kubelet
from tests.support.tools.seeds import seeds
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.root(reason="a kubelet needs root"), pytest.mark.timeout(1200)]
OBJECTS = "/api/v1/namespaces/default"
IMAGES = (
    "a.example/team/app",
    "a.example/teammate",
    "a.example/shop/app",
    "a.example:5000/team/app",
    "x.a.example/team",
    "team/app",
    "nginx",
)
HOSTS = ("a.example",) * 5 + (
    "a.example:5000",
    "*.example",
    "*.a.example",
    "*.*:5000",
    "a*.example",
    "*",
    "*.io",
    "me@a.example",
    "docker.io",
    "b.example",
    "index.docker.io",
    "A.example",
    "a.example:443",
)
PATHS = (
    "",
    "",
    "/",
    "/v1/",
    "/v2/",
    "/v2",
    "/team",
    "/team/",
    "/shop",
    "/v2/team",
    "/team/app",
    "/library",
    "/%74eam",
    "/?x=1",
)


def is_read_more_widely(key, image):
    """Return whether the manual says that this key applies to more images than in the kubelet."""
    has_other_name = any(name in key for name in ("index.docker.io", "A.example", ":443"))
    return has_other_name or key.endswith(("/v2", f"/{image.partition('/')[2]}/"))


def entry(chance, user):
    password = chance.choice(("", "a", "ab", "a:b", "pä ß\n", "long" * 30 + "?>~"))
    auth = base64.b64encode(f"{user}:{password}".encode()).decode()
    wrapped = base64.encodebytes(f"{user}:{password}".encode()).decode()
    return chance.choice(
        (
            {"auth": auth},
            {"auth": auth.rstrip("=")},
            {"auth": wrapped},
            {"auth": wrapped.replace("\n", "\r\n").replace("=", "")},
            {"auth": auth, "username": "overridden", "password": "overridden"},
            {"Auth": auth, "email": None, "username": None},
            {"username": user, "password": password, "auth": chance.choice(("", None))},
            {"Username": user, "Password": password, "unknown": [1]},
            chance.choice(({}, None)),
        )
    )


def create_case(server, seed):
    """Create a Secret and a Pod that uses it, and return the Secret's keys by user."""
    chance, name = random.Random(seed), f"case-{seed}"
    parts = (("", "https://", "http://"), HOSTS, PATHS)
    keys = {f"user{number}": "".join(map(chance.choice, parts)) for number in range(chance.randint(1, 6))}
    auths = {key: entry(chance, user) for user, key in keys.items()}
    forms = [("dockerconfigjson", {field: auths, "credsStore": "x"}) for field in ("auths", "auths", "auths", "Auths")]
    kind, content = chance.choice([*forms, ("dockercfg", auths)])
    metadata = {"name": name, "labels": {"beehive/pull-secret": "true"}}
    secret = {"metadata": metadata, "type": f"kubernetes.io/{kind}", "stringData": {f".{kind}": json.dumps(content)}}
    spec = {
        "nodeName": NODE,
        "hostNetwork": True,
        "automountServiceAccountToken": False,
        "imagePullSecrets": [{"name": name}],
        "containers": [{"name": f"c{n}", "image": f"{image}:{seed}"} for n, image in enumerate((*IMAGES, "last"))],
    }
    for plural, body in (("secrets", secret), ("pods", {"metadata": metadata, "spec": spec})):
        reply = server.request("POST", f"{OBJECTS}/{plural}", body)
        assert reply.status == 201, reply
    return keys


@pytest.fixture
def cases(own_apiserver, tmp_path_factory, request):
    """Return the keys of each seed's Secret, and the logins that the kubelet has tried."""
    own_apiserver.request("POST", f"{OBJECTS}/serviceaccounts", {"metadata": {"name": "default"}})
    keys = {}
    with pulling_kubelet(own_apiserver, tmp_path_factory.mktemp("k")) as (kubelet, tried):
        for seed in seeds(request.param):
            keys[seed] = create_case(own_apiserver, seed)
            if len(keys) % 20 == 0 or len(keys) == len(seeds(request.param)):
                wait_until(
                    lambda: all(f"last:{one}" in tried for one in keys),
                    "it pulls",
                    120,
                    seen=lambda: kubelet.log.read_text()[-3000:],
                )
                own_apiserver.request("DELETE", f"{OBJECTS}/pods?gracePeriodSeconds=0")
    return keys, dict(tried)


@pytest.mark.parametrize("cases", [20, pytest.param(300, marks=pytest.mark.exhaustive)], indirect=True)
async def test_cloud_finds_the_logins_that_the_kubelet_tries(own_apiserver, cases):
    (keys, tried), faults = cases, {}
    assert any(tried.values())
    config = Config(kubeconfig=str(own_apiserver.kubeconfig), pull_secret_namespaces=("default",))
    async with alone(Informer(config, Environment()), ready=False) as peers:
        for seed in keys:
            for image in IMAGES:
                answer = await peers.ask(ReadLogins(secrets=(f"default/case-{seed}",), images=(image,)), 60)
                found, wanted = {(one.username, one.password) for one in answer.items}, tried[f"{image}:{seed}"]
                missing = [keys[seed][user] for user, _ in wanted - found]
                extra = [
                    keys[seed][user] for user, _ in found - wanted if not is_read_more_widely(keys[seed][user], image)
                ]
                if answer.problem or missing or extra:
                    faults[seed] = f"{image}: {answer.problem} missing {missing}, extra {extra}"
    assert not faults, f"{len(faults)} of {len(keys)} Secrets differ: {faults}"
