"""Real services become targets with one command, on booted hosts with the shipped agent and no route out.

Each target must equal its file in configs/examples/targets, which `--rewrite` updates.
"""

import re
import subprocess

import pytest

from beehive.api.objects.remarks.status import remarks_of
from beehive_demo.children import COMMAND
from tests import TOP
from tests.support.hosts.cloud import ADDRESS, await_target, cloud_at, register
from tests.support.hosts.real_applications import APPLICATIONS
from tests.support.hosts.real_recipes import RECIPES
from tests.support.hosts.real_services import BROKEN_VERSION, HTTP, SERVICES
from tests.support.hosts.shipped import AGENT, Bare
from tests.support.servers.shipped import edge_file
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.broker import put
from tests.support.upgrader.delivery import ARCHITECTURE

pytestmark = pytest.mark.timeout(1500)
IMAGES = "/srv/images"
ACKNOWLEDGED = "/root/acknowledged"
ALWAYS = ("nginx", "valkey")


@pytest.fixture
def cluster(tmp_path_factory):
    with cloud_at(tmp_path_factory.mktemp("cluster"), ADDRESS, ADDRESS) as made:
        yield made


@pytest.fixture
def host(forge, cluster, service):
    machine = forge.machine()
    try:
        machine.enlarge()
        made = Bare(machine, None, edge_file())
        machine.binds |= service.binds()
        unit = f"[Service]\n{service.unit}\nEnvironment=RUINED={service.data}\n[Install]\nWantedBy=multi-user.target\n"
        own = {"/root/join.token": cluster.cloud.join_token()}
        if service.unit:
            own[f"/etc/systemd/system/{service.name}.service"] = unit
        for path, text in {**service.files, **own, "/etc/hosts": "127.0.0.1 localhost edge\n"}.items():
            put(machine.path(path), text)
        put(machine.path("/usr/bin/http"), HTTP).chmod(0o755)
        service.lay_installed(machine.path("/root/release"))
        for port in (10000, 10002):
            made.network.forward(f"{ADDRESS}:{port}")
        machine.boot()
        register(cluster, "edge-7")
        made.type(f"useradd --system --home /var/lib/{service.name} {service.name}; {service.install}")
        made.type(f"systemctl enable --now {service.name}")
        made.type(
            f"./beehive-edge-* edge install --cloud https://{ADDRESS}:10002 --token-file join.token --node edge-7"
        )
        made.owner_allows({"images": {"layout": IMAGES, "registry": False}, "soak": "1s"})
        yield made
    finally:
        machine.remove()


def publish(host, service, version, directory, *, is_installed=False):
    top = directory / f"{service.name}-{version}"
    file = service.lay(service.versions[0 if is_installed else 1], top)
    if version == BROKEN_VERSION:
        service.spoil(file)
    files = service.published(top, file)
    release = (
        f"--image registry.example/{service.name} --target {service.name} --version {service.job_version(version)}"
    )
    command = (*COMMAND, "image", "build", *release.split(), "--arch", ARCHITECTURE, *service.build_flags, *files)
    host.network.call(subprocess.run, (*command, "--layout", host.machine.path(IMAGES)), check=True)
    return release


def assert_no_row_is_lost(host, service):
    """Wait until the running version has taken rows, and compare all acknowledged ones with those that it has."""

    def acknowledged():
        return set(host.type(f"cat {ACKNOWLEDGED}").split())

    count = len(acknowledged())
    wait_until(lambda: len(acknowledged()) > count + 2, "more rows are stored", 60, seen=host.explain)
    rows = acknowledged()
    assert rows - set(host.type(service.list_rows).split()) == set()


@pytest.mark.parametrize(
    "service",
    [
        pytest.param(service, id=service.name, marks=() if service.name in ALWAYS else pytest.mark.exhaustive)
        for service in (*SERVICES, *APPLICATIONS, *RECIPES)
    ],
)
def test_service_is_added_upgraded_and_rolled_back(service, host, cluster, tmp_path, pytestconfig):
    name, (old, new) = service.name, service.versions

    def eventually(script, text=""):
        def is_printed():
            code, printed = host.try_script(f"set -e; {script}")
            return code == 0 and text in printed

        wait_until(is_printed, script, 120, seen=lambda: host.try_script(script)[1] + host.machine.journal("-u", name))

    def job(title, words, result, version):
        command = (*COMMAND, "job", *words.split(), "--yes", "--kubeconfig", cluster.directory / "kubeconfig")
        subprocess.run(command, check=True)
        has_ended = lambda: (status := cluster.job(title).status) and status.phase in ("Completed", "Failure")  # noqa: E731
        wait_until(has_ended, title, 400, seen=host.explain)
        (entry,) = cluster.job(title).status.node_status
        assert result in (entry.phase, entry.reason_code), f"{entry}\n{host.explain()}"
        eventually(service.version, version)
        eventually(service.read, "hello")
        if service.add_row:
            assert_no_row_is_lost(host, service)
        if service.warnings is not None and title != "bad":
            warnings = tuple(remark.code for remark in remarks_of(entry) if remark.warns)
            assert warnings == (service.warnings if title == "good" else ()), entry

    eventually(service.store)
    eventually(service.read, "hello")
    evidence = host.type(f"yes | beehive keadm targets --add {name} --allow registry.example/{name} 2>&1")
    target = host.machine.path(f"/etc/beehive/edge.yaml.d/target-{name}.yml")
    if service.by_hand:
        target.write_text(f"{target.read_text()}      {service.by_hand} # added by hand\n")
    if service.database_comment:
        target.write_text(target.read_text().replace("database:", f"# {service.database_comment}\n      database:"))
    if service.excluded:
        further = f", {', '.join(service.excluded)}] # extended by hand"
        target.write_text(re.sub(r"(exclude: .*)\]", rf"\1{further}", target.read_text()))
    if service.by_hand or service.excluded:
        host.type(f"systemctl restart {AGENT}")
    example = TOP / f"configs/examples/targets/{name}.yaml"
    if pytestconfig.getoption("--rewrite"):
        example.write_text(target.read_text())
    assert target.read_text() == example.read_text(), evidence
    await_target(cluster, "edge-7", name)
    if service.add_row:
        script = f"row=0; while sleep 0.2; do row=$((row + 1)); {service.add_row} && echo $row >> {ACKNOWLEDGED}; done"
        put(host.machine.path("/root/client"), script)
        host.type(f"touch {ACKNOWLEDGED}; systemd-run sh /root/client")
    if advice := re.search(r"beehive image build .* --version (\S+)", evidence):
        publish(host, service, advice[1], tmp_path, is_installed=True)

    job("good", f"create good --nodes edge-7 {publish(host, service, new, tmp_path)}", "Successful", new)
    bad = f"create bad --nodes edge-7 {publish(host, service, BROKEN_VERSION, tmp_path)}"
    if service.job_version(old) == service.job_version(new):  # A further attempt replaces the version's one backup.
        job("back", "rollback good --name back", "Successful", old)
        job("bad", bad, service.refusal, old)
    else:
        job("bad", bad, service.refusal, new)
        job("back", "rollback good --name back", "Successful", old)
