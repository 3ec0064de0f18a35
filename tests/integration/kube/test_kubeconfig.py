"""Given the same kubeconfig files, variables and flags, Beehive acts as the same user as kubectl, or fails as it
does.
"""

import json
import os
import shutil
import subprocess

import pytest

from beehive.errors import BeehiveError
from modules.clients.kube.client import Client
from modules.clients.kube.config import Config
from modules.clients.kube.connection import Connection
from tests.support.servers.build import KUBECTL, build

REVIEWS = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
REVIEW = b'{"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}'


@pytest.fixture(scope="module")
def home(apiserver, tmp_path_factory):
    """A home directory with kubeconfig files, in which the admin impersonates a user who is named after the context."""
    top = tmp_path_factory.mktemp("home")

    def write(name, current="", **users):
        (top / name).parent.mkdir(exist_ok=True)
        cluster = {"server": apiserver.url, "certificate-authority": "ca.crt"}
        document = {
            "current-context": current,
            "clusters": [{"name": name, "cluster": cluster}],
            "contexts": [{"name": user, "context": {"cluster": name, "user": user}} for user in users],
            "users": [{"name": user, "user": fields} for user, fields in users.items()],
        }
        (top / name).write_text(json.dumps(document))
        shutil.copy(apiserver.ca_file, (top / name).parent / "ca.crt")

    token = {"token": apiserver.admin_token}
    extra = {"as-uid": "7", "as-groups": ["a", "b"], "as-user-extra": {"example.org/site": ["x", "y"]}}
    version = "client.authentication.k8s.io/v1beta1"
    write(".kube/config", "default", default={**token, "as": "default"})
    write("a/config", "", shared={**token, "as": "from-a", **extra})
    write("b/config", "shared", shared={**token, "as": "from-b"}, file={"tokenFile": "login", "as": "file"})
    write("c/config", "plugin", plugin={"exec": {"apiVersion": version, "command": "./plugin"}, "as": "plugin"})
    (top / "b/login").write_text(f"{apiserver.admin_token}\n")
    credential = json.dumps({"apiVersion": version, "kind": "ExecCredential", "status": token})
    (top / "c/plugin").write_text(f"#!/bin/sh\necho '{credential}'\n")
    (top / "c/plugin").chmod(0o755)
    (top / "empty").write_text("")
    (top / "broken").write_text("users: [{token: hunter2")
    return top


IN_POD = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": "9"}


@pytest.mark.parametrize(
    ("variables", "flags", "user"),
    [
        ({}, {}, "default"),
        ({"KUBECONFIG": ""}, {}, "default"),
        (IN_POD, {}, "default"),
        ({**IN_POD, "KUBECONFIG": "b/config"}, {}, "from-b"),
        ({"KUBECONFIG": "mistyped"}, {}, None),
        ({"KUBECONFIG": "a/config"}, {}, None),
        ({"KUBECONFIG": "mistyped::empty:a/config:b/config"}, {}, "from-a"),
        ({"KUBECONFIG": "b/config:a/config:c/config"}, {}, "from-b"),
        ({"KUBECONFIG": "a/config:b/config"}, {"context": "file"}, "file"),
        ({"KUBECONFIG": "a/config:b/config"}, {"context": "default"}, None),
        ({"KUBECONFIG": "b/config:broken"}, {}, None),
        ({"KUBECONFIG": "b/config"}, {"kubeconfig": "c/config"}, "plugin"),
        ({"KUBECONFIG": "b/config"}, {"kubeconfig": "mistyped"}, None),
    ],
)
async def test_same_user_as_kubectl(home, monkeypatch, variables, flags, user):
    environment = {"HOME": str(home), "PATH": os.environ["PATH"], **variables}
    monkeypatch.chdir(home)
    monkeypatch.setenv("HOME", str(home))
    # Without any configuration kubectl tries this server.
    fallback = {"KUBERNETES_MASTER": "http://127.0.0.1:9"} if user is None else {}
    command = [build(KUBECTL), *(f"--{name}={value}" for name, value in flags.items()), "auth", "whoami", "-ojson"]
    theirs = subprocess.run(command, env=environment | fallback, capture_output=True, check=False)

    async def ours():
        async with Connection(Config(**flags), environment) as connection:
            return json.loads((await Client(connection, 30).create(REVIEWS, REVIEW)).body)["status"]["userInfo"]

    if user is None:
        assert theirs.returncode == 1
        with pytest.raises(BeehiveError) as error:
            await ours()
        assert "hunter2" not in str(error.value)
    else:
        expected = json.loads(theirs.stdout or b"{}").get("status", {}).get("userInfo", {})
        assert expected.get("username") == user, theirs.stderr
        assert await ours() == expected
