"""Run the operator commands in docs/ as written, against kube-apiserver.

Commands that need a complete cluster (kind, k3s, the Deployment's rollout, exec in a Pod) are excluded by name.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from beehive.api.crd.upgrade_job_crd import NAME as CRD
from tests import VERSION
from tests.support.manual.docs import pages
from tests.support.manual.typed_docs import blocks
from tests.support.servers import versions
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import HELM, KUBECTL, build
from tests.support.servers.shipped import TOP
from tests.support.tools.waiting import wait_until


class Shell:
    """A shell at the top of a clone, with helm and kubectl on the PATH and a kubeconfig for this API server."""

    def __init__(self, server: ApiServer, directory: Path) -> None:
        self._server, self._directory = server, directory
        (directory / "bin").mkdir()
        for program in (HELM, KUBECTL):
            (directory / "bin" / build(program).name.partition("-v")[0]).symlink_to(build(program))
        (directory / "bin" / "beehive").symlink_to(Path(sys.executable).with_name("beehive"))

    def types(self, block: str) -> str:
        environment = {"PATH": f"{self._directory}/bin:/usr/bin:/bin", "HOME": str(self._directory),
                       "KUBECONFIG": str(self._server.kubeconfig)}  # fmt: skip
        done = subprocess.run(
            ["/bin/bash", "-euc", block], cwd=TOP, env=environment, stdin=subprocess.DEVNULL, capture_output=True,
            text=True, timeout=120, check=False,
        )  # fmt: skip
        assert done.returncode == 0, f"{block}\n{done.stderr}"
        return done.stdout + done.stderr

    def has(self, kind: str, name: str) -> bool:
        return self._server.kubectl_result("-n", "kubeedge", "get", kind, name).returncode == 0


@pytest.fixture
def shell(own_apiserver: ApiServer, tmp_path: Path) -> Shell:
    return Shell(own_apiserver, tmp_path)


def test_plain_manifest_applies_as_documented(shell: Shell) -> None:
    _, plain = blocks("install.md", "The cloud side")
    if not versions.HAS_POLICIES:
        plain = plain.rstrip().rpartition("\n")[0]
    assert "serverside-applied" in shell.types(plain)
    assert shell.has("deployment", "beehive")
    assert shell.has("crd", "nodeupgradejobs.operations.kubeedge.io")


@pytest.mark.exhaustive
def test_helm_installs_and_removes_as_documented(shell: Shell, own_apiserver: ApiServer) -> None:
    by_helm, _ = blocks("install.md", "The cloud side")
    assert "STATUS: deployed" in shell.types(by_helm)
    image = own_apiserver.kubectl("-n", "kubeedge", "get", "deploy", "beehive", "-o", "jsonpath={..image}")
    assert image.startswith("registry.example/beehive:")
    shell.types(*blocks("install.md", "Removing the cloud side"))
    assert not shell.has("deployment", "beehive")
    assert not shell.has("crd", CRD)


@pytest.mark.exhaustive
def test_documented_job_commands_work_on_finished_job(shell: Shell, own_apiserver: ApiServer) -> None:
    (jobs,) = blocks("cli.md", "Jobs")
    shell.types(blocks("beside-kubeedge.md", "Beehive instead of KubeEdge's upgrades")[0])
    with_webhook = {"spec": {"conversion": {"strategy": "None", "webhook": None}}}  # no conversion webhook runs here
    own_apiserver.kubectl("patch", "crd", CRD, "--type=merge", "-p", json.dumps(with_webhook))
    own_apiserver.kubectl("wait", "--for=condition=Established", f"crd/{CRD}", "--timeout=30s")
    labels = {"node-role.kubernetes.io/edge": "", "region": "north"}
    own_apiserver.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "edge-4", "labels": labels}})
    (create,) = [line for line in jobs.splitlines() if line.startswith("beehive job create")]
    shell.types(create.replace("--dry-run", "--yes"))
    entry = {"nodeName": "edge-4", "phase": "Successful", "historicVersion": "v1.22.0", "since": "2026-11-30T10:00:00Z"}
    status = {"phase": "Completed", "total": 1, "successful": 1, "done": "1/1", "nodeStatus": [entry]}
    ended = ("--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))
    own_apiserver.kubectl("patch", "nuj", "north", *ended)
    output = shell.types(jobs.replace(create, create.replace("create north", "create south")))
    upgraded = "Successful: upgraded from v1.22.0"
    for expected in (
        "of 1 node selected",
        "Nothing was changed.",
        "concurrency: 10",
        upgraded,
        "Job north is Completed",
    ):
        assert expected in output, output
    names = json.loads(own_apiserver.kubectl("get", "nuj", "-o", "json"))["items"]
    assert [one["metadata"]["name"] for one in names] == ["north"], "a dry run makes none"


def test_plugin_and_completion_install_as_documented(shell: Shell) -> None:
    """The commands run as for an ordinary user on a new machine, except that the links go to another directory."""
    links = [*blocks("cli.md", "kubectl"), *blocks("cli.md", "Completion")]
    output = shell.types("".join(links).replace("/usr/local/bin/", "~/bin/"))
    assert output == ""
    output = shell.types("kubectl nuj --help; kubectl __complete nuj desc; ls -s ~/.zfunc ~/.config/fish/completions")
    for expected in ("Watch a job until it ends", "describe", "_beehive", "beehive.fish"):
        assert expected in output, output


@pytest.mark.exhaustive
def test_beehive_upgrades_as_documented(shell: Shell, own_apiserver: ApiServer) -> None:
    by_helm, _ = blocks("install.md", "The cloud side")
    shell.types(by_helm)
    (cloud, _), (look,) = (
        blocks("upgrading-beehive.md", "The cloud side"),
        blocks("upgrading-beehive.md", "See what runs where"),
    )
    printed = shell.types(cloud)
    assert ("has been upgraded" in printed, "Your values set" in printed) == (True, False)
    image = own_apiserver.kubectl("-n", "kubeedge", "get", "deploy", "beehive", "-o", "jsonpath={..image}")
    assert image == f"registry.example/beehive:{VERSION}"
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "beehive-1", "namespace": "kubeedge"},
           "spec": {"containers": [{"name": "beehive", "image": image}]}}  # fmt: skip
    own_apiserver.apply(pod)
    assert f"beehive-1   {image}" in shell.types(look)
    shell.types(cloud.replace("-values", "-values --set image.tag=0.3.0"))
    assert "Your values set image.tag to 0.3.0" in shell.types(cloud)


def asked() -> dict[str, str]:
    """Map each inline kubectl command in the docs to its page, except for mere names and those that need more input."""
    found = {}
    for path in pages().values():
        for span in re.findall(r"(?<!`)`(kubectl [^`]+)`(?!`)", path.read_text(encoding="utf-8")):
            line = " ".join(span.split())
            if not re.search(r"\b[A-Z]{3,}\b|…|nuj|kubectl beehive|delete -f|-k \.$|^kubectl \S+$", line):
                found[line] = path.name
    return found


def test_inline_kubectl_commands_in_docs_work(shell: Shell, own_apiserver: ApiServer) -> None:
    """The installation has a Lease and an etcd report. Commands that read logs are skipped, as they need a kubelet."""
    by_helm, _ = blocks("install.md", "The cloud side")
    shell.types(by_helm)
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}
    own_apiserver.apply({**lease, "metadata": {"name": "beehive", "namespace": "kubeedge"}})
    verdict = {"metadata": {"name": "beehive-etcd", "namespace": "kubeedge"}, "data": {"report.json": "the verdict"}}
    own_apiserver.apply({"apiVersion": "v1", "kind": "ConfigMap", **verdict})
    deploy = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "kubeedge-controller-manager", "namespace": "kubeedge"},
    }
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
    own_apiserver.apply({**deploy, "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}})
    commands = [line for line in asked() if " logs " not in line]
    assert len(commands) >= 6, asked()
    for line in commands:
        shell.types(line)
    assert "the verdict" in shell.types(next(line for line in commands if "report" in line))


def test_servers_are_added_removed_and_replaced_as_documented(shell, etcd_place):
    check, wait = blocks("etcd-servers.md", "Add a server")
    cluster = etcd_place.cluster
    for member in cluster.members:
        etcd_place.add_node(member.name, member.name)
    etcd_place.start(etcd_place.cloud(probeTimeout="2s"))
    etcd_place.settle()

    def add_server():
        wait_until(lambda: etcd_place.kept()["healthy"] and etcd_place.kept()["mayAdd"] == "yes", "etcd is healthy", 60)
        assert shell.types(check).endswith("May a member be added?   Yes.\n")
        cluster.add_learner("server-4")
        etcd_place.add_node("server-4", "server-4")
        shell.types(wait)
        wait_until(lambda: etcd_place.kept()["healthy"], "etcd is healthy", 60)

    def await_removable(name):
        def find():
            return next(
                (
                    row
                    for row in etcd_place.kept()["members"]
                    if name in row["member"] and not row["dbSize"] and row["mayBeRemoved"] == "yes"
                ),
                None,
            )

        return wait_until(find, f"{name} is seen to be silent", 60)

    add_server()
    assert etcd_place.kept()["members"][0]["quota"] == 2 * 1024**3
    output = shell.types("\n".join(blocks("etcd-servers.md", "Remove a server")))
    assert "The quorum will be 2 of 3, with 3 healthy and 1 to spare." in output
    removed = cluster.members.pop()
    removed.process.kill()
    shutil.rmtree(removed.data)

    cluster.add_unstarted_learner("never")
    shell.types(f"beehive etcd remove {await_removable('never started')['id']} --yes")

    cluster.members.pop().process.kill()
    turn = {"since": "", "node": "server-3", "job": "north", "uid": "u", "unassigned": "2020-01-01T00:00:00Z"}
    patch = json.dumps({"data": {"turn.json": json.dumps(turn)}})
    etcd_place.server.kubectl("-n", "kubeedge", "patch", "configmap", "beehive-etcd", "-p", patch)
    await_removable("server-3")
    assert "Next: beehive etcd end-turn" in etcd_place.status().stdout
    assert "The turn has ended." in shell.types("\n".join(blocks("etcd-servers.md", "Replace a dead server")))
    add_server()
    assert sorted(re.findall(r"server-\d", cluster.ctl("member", "list"))) == ["server-1", "server-2", "server-4"]
