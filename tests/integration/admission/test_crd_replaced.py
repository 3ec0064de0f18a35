"""The documented commands apply Beehive's CRD over an installed one, and the cloud converts jobs afterwards."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from beehive_demo.cloud import Cloud, reserved_port
from modules.admission.config import Register
from modules.admission.registration import patches
from tests.support.admission.webhook import DEFINITION, JOBS, MERGE, job
from tests.support.fleets.real_agents import TOP
from tests.support.samples.kubeedge_jobs import OLD_JOBS, kubeedges_crd, leave
from tests.support.servers.build import KUBECTL, build
from tests.support.tools.waiting import wait_until
from tests.vectors import vector

CHART = "configs/helm/beehive"
DOCUMENTS = {
    "docs/install/upgrading-beehive.md": ".",
    f"{CHART}/templates/NOTES.txt": CHART,
    "docs/install/beside-kubeedge.md": ".",
    "docs/development/by-hand.md": ".",
}
"""Each document with the directory in which its command is typed."""


def type_crd_command(server, document):
    command = re.search(
        r"^ *(beehive crd \| kubectl .*|kubectl .* -f \S*crds?/.*)$", (TOP / document).read_text(), re.MULTILINE
    )
    path = f"{build(KUBECTL).parent}:{Path(sys.executable).parent}:/usr/bin:/bin"
    done = subprocess.run(
        ["bash", "-o", "pipefail", "-c", command[1]], cwd=TOP / DOCUMENTS[document], capture_output=True, text=True,
        env={**os.environ, "PATH": path, "KUBECONFIG": str(server.kubeconfig)}, timeout=60, check=False,
    )  # fmt: skip
    assert done.returncode == 0, f"{document}: {command[1]}: {done.stderr}"


@pytest.fixture
def cloud(own_apiserver, tmp_path):
    """A cloud that registers its webhook by URL and has not been started."""
    token = tmp_path / "token"
    token.write_text(own_apiserver.service_account_token("beehive", "kubeedge", TOP / "configs/rbac.yaml"))
    informer = {"server": own_apiserver.url, "tokenFile": str(token), "caFile": str(own_apiserver.ca_file)}
    port = reserved_port(own_apiserver)
    admission = {
        "address": "127.0.0.1",
        "port": port,
        "resyncInterval": "1s",
        "register": {"url": f"https://127.0.0.1:{port}"},
    }
    made = Cloud(tmp_path / "cloud", informer, admission=admission)
    yield made
    made.end()


def install_older_crd(server):
    """Create the CRD with an older schema and another field manager, as Helm leaves it."""
    older = yaml.safe_load((TOP / "configs/crd/nodeupgradejobs.yaml").read_text())
    older["spec"]["versions"][0]["additionalPrinterColumns"].pop()
    assert server.request("POST", DEFINITION.rpartition("/")[0] + "?fieldManager=helm", older).status == 201
    wait_until(lambda: server.request("GET", JOBS).status == 200, "the API server to serve jobs", 20)
    return {"spec": {"versions": older["spec"]["versions"]}}


def columns(definition):
    return definition["spec"]["versions"][0]["additionalPrinterColumns"]


def client_config(server):
    return server.request("GET", DEFINITION).json()["spec"]["conversion"]["webhook"]["clientConfig"]


def upgrade_with_each_document(server, older):
    for document in DOCUMENTS:
        assert server.request("PATCH", f"{DEFINITION}?fieldManager=helm", older, kind=MERGE).status == 200
        type_crd_command(server, document)
        assert len(columns(server.request("GET", DEFINITION).json())) == len(columns(older)) + 1, document
        yield document


def test_cloud_starts_with_a_job_stored_as_v1alpha1(own_apiserver, cloud):
    """KubeEdge 1.20 stored v1alpha1, so the first list of jobs needs the webhook of the process that lists."""
    definition = kubeedges_crd()
    definition["spec"]["versions"] = [{**definition["spec"]["versions"][0], "storage": True}]
    own_apiserver.apply(definition)
    wait_until(lambda: own_apiserver.request("GET", OLD_JOBS).status == 200, "the API server to serve jobs", 20)
    old = vector("cr_v1alpha1_nodeupgradejob")
    leave(own_apiserver, OLD_JOBS, "old", {**old, "spec": {**old["spec"], "imageDigestGatter": {}}})
    type_crd_command(own_apiserver, "docs/install/beside-kubeedge.md")

    cloud.start()
    cloud.wait_until_ready(45)

    assert [one["metadata"]["name"] for one in own_apiserver.request("GET", JOBS).json()["items"]] == ["old"]


@pytest.mark.exhaustive
def test_crd_upgrade_keeps_the_registration_of_a_service(own_apiserver):
    older = install_older_crd(own_apiserver)
    register = Register(service="beehive-admission", namespace="kubeedge")
    (request,) = (one for one in patches(register, [own_apiserver.ca_file.read_bytes()]) if one.path == DEFINITION)
    assert own_apiserver.request("PATCH", request.path, request.patch, kind=MERGE).status == 200
    registered = client_config(own_apiserver)
    assert registered["caBundle"]

    for document in upgrade_with_each_document(own_apiserver, older):
        assert client_config(own_apiserver) == registered, document


@pytest.mark.exhaustive
def test_cloud_registered_by_url_converts_again_after_a_crd_upgrade(own_apiserver, cloud):
    def converts():
        return "url" in client_config(own_apiserver) and own_apiserver.request("GET", f"{OLD_JOBS}/one").status == 200

    older = install_older_crd(own_apiserver)
    assert own_apiserver.request("POST", JOBS, job("one", suspend=True)).status == 201
    cloud.start()
    cloud.wait_until_ready(45)
    wait_until(converts, "the first conversion", 30)

    for document in upgrade_with_each_document(own_apiserver, older):
        wait_until(converts, f"a conversion after the command of {document}", 30)
