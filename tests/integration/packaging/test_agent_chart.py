"""What the chart asks of the hosts, as Helm renders it."""

import base64
import json
import re

import pytest
import yaml

from beehive.config import Source, load
from beehive.runtime.process import sections
from modules.registry import MODULES
from shipping.manifests import render
from tests import TOP
from tests.support.manual.guides import fenced
from tests.support.servers.build import HELM, build

ENABLED = ("--set=agent.enabled=true", "--set=hub.advertise={hub.example}")


def templates(*options):
    objects = yaml.safe_load_all(render(build(HELM), *options))
    return {one["metadata"]["name"]: one["spec"]["template"] for one in objects if "template" in one.get("spec", {})}


def request(*options):
    objects = list(yaml.safe_load_all(render(build(HELM), *ENABLED, *options)))
    (secret,) = (one for one in objects if one["kind"] == "Secret")
    (daemon_set,) = (
        one for one in objects if one["kind"] == "DaemonSet" and one["metadata"]["name"] == "beehive-agent"
    )
    assert secret["metadata"]["name"] in str(daemon_set["spec"]["template"]["spec"]["volumes"])
    return json.loads(base64.b64decode(secret["data"]["request"]))


def settings(*options):
    return load(sections(MODULES), Source(text=yaml.safe_dump(request(*options)["config"])))


def test_hosts_get_the_hubs_addresses():
    uplink = settings("--set=hub.advertise={fd00::1,hub.example}")["edgehub"]
    assert (uplink.cloud, uplink.servers) == ("https://[fd00::1]:10002", ("[fd00::1]:10000", "hub.example:10000"))
    own = ("--set=agent.config.edgehub.servers={proxy:1}", "--set=agent.config.edgehub.cloud=https://proxy:2")
    assert settings("--set=hub.service.type=NodePort", *own)["edgehub"].servers == ("proxy:1",)


@pytest.mark.parametrize("unknown", ["hub.advertise=null", "hub.service.type=NodePort"])
def test_chart_is_refused_if_the_address_is_unknown(unknown):
    with pytest.raises(SystemExit, match="needs the hub's address"):
        render(build(HELM), *ENABLED, f"--set={unknown}")


@pytest.mark.parametrize(
    ("given", "allowed"), [("agent", "docker.io/library/agent"), ("me/agent", "docker.io/me/agent"), ("r:5/a", "r:5/a")]
)
def test_jobs_may_upgrade_the_agent_from_its_own_repository(given, allowed):
    assert settings(f"--set=agent.image.repository={given}")["upgrader"].targets["beehive"].allow == (allowed,)


def test_documented_values_arrive_unchanged_and_do_not_restart_the_hub(tmp_path):
    (example,) = re.findall(r"```yaml\n(agent:.*?)```", (TOP / "docs/install/install.md").read_text(), re.DOTALL)
    (tmp_path / "values.yaml").write_text(
        example.replace("500000", "5000000") + '    odd: "$(NODE_NAME) {{ . }} \\" <"\n'
    )
    option = f"--values={tmp_path / 'values.yaml'}"
    assert settings(option)["upgrader"].images.max_bytes_per_second == 5_000_000
    assert request(option)["files"] == {**yaml.safe_load(example)["agent"]["files"], "odd": '$(NODE_NAME) {{ . }} " <'}
    assert templates(*ENABLED, option)["beehive"] == templates(*ENABLED)["beehive"]


def test_logins_are_only_in_secrets_that_no_role_names_and_an_edit_replaces_the_pods():
    def rendered(password):
        proxy = f"http://bee:{password}@proxy:3128"
        values = (f"agent.config.edgehub.proxy={proxy}", f"agent.files.auth={password}")
        values += ("env[0].name=HTTPS_PROXY", f"env[0].value={proxy}", "env[1].name=NO_PROXY", "env[1].value=.svc")
        objects = list(yaml.safe_load_all(render(build(HELM), *ENABLED, *(f"--set={value}" for value in values))))
        secrets = {one["metadata"]["name"]: one["data"] for one in objects if one["kind"] == "Secret"}
        return secrets, [one for one in objects if one["kind"] != "Secret"]

    secrets, public = rendered("hunter2")

    assert "hunter2" not in str(public)
    assert "{'name': 'NO_PROXY', 'value': '.svc'}" in str(public)
    assert [b"hunter2" in base64.b64decode(value) for data in secrets.values() for value in data.values()] == [True] * 2
    users = [one["kind"] for one in public if any(name in str(one) for name in secrets)]
    assert sorted(users) == ["DaemonSet", "Deployment"]
    assert rendered("hunter2")[0].keys() == secrets.keys()
    assert rendered("another")[0].keys().isdisjoint(secrets)


def test_daemon_set_is_off_by_default_and_one_value_uninstalls():
    assert "beehive-agent" not in templates()
    pod = templates("--set=agent.uninstall=true")["beehive-agent"]
    assert json.loads(pod["metadata"]["annotations"]["beehive/request"]) == {"uninstall": True}
    assert "configMap" not in str(pod["spec"]["volumes"]), "it must start without a hub"


def test_values_of_the_k3s_guide_need_no_edge_label_and_observe_etcd(tmp_path):
    (tmp_path / "values.yaml").write_text(fenced("k3s.md", "yaml"))
    pods = templates(*ENABLED, f"--values={tmp_path / 'values.yaml'}")
    assert pods["beehive-agent"]["spec"]["nodeSelector"] == {"kubernetes.io/os": "linux"}
    assert "node-role.kubernetes.io/edge" not in str(pods["beehive-agent"])
    assert "/var/lib/rancher/k3s" in str(pods["beehive-etcd"])
