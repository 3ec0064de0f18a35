"""kube-apiserver validates the plain manifest, and the chart with several sets of values."""

import base64
import json
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509

from beehive.api.crd.upgrade_job_crd import crd
from beehive.config import Source, load
from beehive.runtime.process import sections
from beehive_demo.cloud import Cloud
from modules.cloudhub.config import Mirror
from modules.etcdmanager.config import effective
from modules.etcdmanager.distributions import DISTRIBUTIONS
from modules.informer.leader_label import LABEL, LEADER
from modules.registry import MODULES
from shipping.manifests import CHART, INSTALL, KUSTOMIZED, POLICIES, install, kustomized, policies, render
from tests.support.servers import versions
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import HELM, KUBECTL, build
from tests.support.tools.waiting import wait_until

TOP = CHART.parents[2]
Object = dict[str, Any]
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
NOT_EDGE = {"key": "node-role.kubernetes.io/edge", "operator": "DoesNotExist"}
IN_ZONE = {"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["a"]}
BY_NAME = {"key": "metadata.name", "operator": "In", "values": ["cloud-1"]}
ZONES: Object = {
    "nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [IN_ZONE]}, {"matchFields": [BY_NAME]}]}},
    "podAntiAffinity": {REQUIRED: [{"topologyKey": "kubernetes.io/hostname", "labelSelector": {}}]},
}
VALUES: dict[str, Object] = {
    "defaults": {},
    "one replica on a port of the nodes": {
        "replicas": 1, "webhook": {"enabled": False}, "networkPolicy": {"enabled": False},
        "hub": {"service": {"type": "NodePort", "websocketNodePort": 30100}, "advertise": ["hub.example", "10.0.0.7"]},
    },
    "separate hubs": {
        "hub": {"replicas": 2, "autoscaling": {"enabled": True}, "secretMounts": {"registry-ca": "/etc/registry"}},
        "mirror": {"enabled": True, "pullSecret": "pull"}, "affinity": ZONES, "podLabels": {"team": "edge"},
    },
    "separate hubs with an existing NATS": {"hub": {"replicas": 1}, "nats": {"servers": ["nats.example:4222"]}},
    "usual names": {
        "enabled": True, "global": {"commonLabels": {"team": "edge"}}, "replicaCount": 3,
        "hub": {"replicas": 1, "service": {"loadBalancerClass": "example.com/nlb", "ipFamilyPolicy": "PreferDualStack",
                                           "loadBalancerSourceRanges": ["192.0.2.0/24"]}},
        "nats": {"servers": ["nats.example:4222"]}, "webhook": {"securePort": 10250, "timeoutSeconds": 2},
        "serviceAccount": {"annotations": {"role": "edge"}}, "deploymentAnnotations": {"a": "b"},
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "extraEnv": [{"name": "TZ", "value": "UTC"}], "hostAliases": [{"ip": "192.0.2.7", "hostnames": ["registry"]}],
        "volumes": [{"name": "more", "emptyDir": {}}], "volumeMounts": [{"name": "more", "mountPath": "/more"}],
        "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}],
        "podDnsConfig": {"options": [{"name": "ndots", "value": "1"}]},
        "config": {"runtime": {"admin": {"address": "::"}}},
    },
    "etcd observers": {"etcd": {"distribution": "kubeadm"}},
    "everything": {
        "replicas": 3, "image": {"digest": f"sha256:{'a' * 64}", "pullSecrets": [{"name": "registry"}]},
        "hub": {"service": {"annotations": {"a/b": "c"}}, "advertise": ["hub.example"]},
        "webhook": {"failurePolicy": "Fail"}, "secretMounts": {"etcd-client": "/etc/beehive-etcd"},
        "config": {"etcdmanager": {"endpoints": ["https://10.0.0.1:2379"]}, "cloudhub": {"https": {"port": 10002}}},
        "networkPolicy": {"metricsFrom": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}]},
        "priorityClassName": "system-cluster-critical", "nodeSelector": {"kubernetes.io/os": "linux"},
        "podAnnotations": {"note": "for tests"}, "podLabels": {"team": "edge"},
        "mirror": {"enabled": True, "allow": ["registry.example/**"], "pullSecret": "pull", "cacheBytes": 10**10,
                   "maxBytesPerSecond": 5_000_000, "cacheVolume": {"persistentVolumeClaim": {"claimName": "cache"}},
                   "layoutVolume": {"persistentVolumeClaim": {"claimName": "layout"}}},
        "affinity": ZONES, "tolerations": [{"key": "dedicated", "operator": "Exists"}],
        "env": [{"name": "HTTPS_PROXY", "value": "http://proxy.example:3128"},
                {"name": "NO_PROXY", "valueFrom": {"configMapKeyRef": {"name": "proxy", "key": "except"}}}],
    },
}  # fmt: skip


@pytest.fixture(scope="module")
def helm() -> Path:
    return build(HELM)


@pytest.fixture
def rendered(helm: Path, tmp_path: Path) -> Callable[..., list[Object]]:
    def with_values(values: Object, *options: str) -> list[Object]:
        file = tmp_path / "values.yaml"
        file.write_text(yaml.safe_dump(values))
        return [one for one in yaml.safe_load_all(render(helm, "--values", str(file), *options)) if one]

    return with_values


@pytest.fixture(scope="module")
def cluster(apiserver: ApiServer) -> ApiServer:
    """The API server with the namespace already created, because a dry run does not create it."""
    apiserver.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kubeedge"}})
    return apiserver


def of(documents: list[Object], kind: str, name: str = "beehive") -> Object:
    (found,) = [one for one in documents if one["kind"] == kind and one["metadata"]["name"] == name]
    return found


def test_chart_passes_helm_lint(helm: Path) -> None:
    done = subprocess.run([helm, "lint", "--strict", CHART], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout
    assert "0 chart(s) failed" in done.stdout


@pytest.mark.parametrize("name", VALUES)
def test_kube_apiserver_accepts_every_document(
    cluster: ApiServer, rendered: Callable[..., list[Object]], name: str
) -> None:
    documents = rendered(VALUES[name], "--kube-version", versions.API_SERVER)
    assert len(documents) >= 10
    text = yaml.safe_dump_all(documents)
    output = cluster.kubectl("apply", "--dry-run=server", "--validate=strict", "-f", "-", stdin=text)
    assert len(output.splitlines()) == len(documents), output
    assert {line.split()[-3:] == ["(server", "dry", "run)"] for line in output.splitlines()} == {True}


def test_kube_apiserver_accepts_the_plain_manifest(cluster: ApiServer) -> None:
    output = cluster.kubectl("apply", "--server-side", "--dry-run=server", "--validate=strict", "-f", str(INSTALL))
    assert len(output.splitlines()) == len([one for one in yaml.safe_load_all(INSTALL.read_text()) if one])


def test_plain_manifest_matches_chart(helm: Path) -> None:
    assert INSTALL.read_text(encoding="utf-8") == install(helm), "run make manifests"
    assert POLICIES.read_text(encoding="utf-8") == policies(helm), "run make manifests"
    assert KUSTOMIZED.read_text(encoding="utf-8") == kustomized(helm), "run make manifests"


def test_kustomize_base_has_every_crd_and_can_be_moved(helm, tmp_path):
    (tmp_path / "configs").symlink_to(TOP / "configs")
    (tmp_path / "kustomization.yaml").write_text("{namespace: platform, resources: [configs]}")
    built = subprocess.check_output([build(KUBECTL), "kustomize", tmp_path], text=True)
    assert built.count("\nkind: CustomResourceDefinition") == len(list((TOP / "configs/crd").iterdir()))
    objects = json.dumps(list(yaml.load_all(built, yaml.CSafeLoader)))
    assert ('"namespace": "kubeedge"' in objects, ":kubeedge:" in objects) == (False, False)


def test_usual_values_reach_their_fields(rendered):
    values = VALUES["usual names"]
    objects = {(one["kind"], one["metadata"]["name"]): one for one in rendered(values)}
    assert values["hub"]["service"].items() <= objects["Service", "beehive-hub"]["spec"].items()
    assert objects["ServiceAccount", "beehive"]["metadata"]["annotations"] == {"role": "edge"}
    assert objects["Deployment", "beehive"]["spec"]["replicas"] == 3
    assert ": 9443" not in json.dumps(list(objects.values()))
    for name in ("beehive", "beehive-hub"):
        pod = objects["Deployment", name]["spec"]["template"]["spec"]
        assert objects["Deployment", name]["metadata"]["labels"]["team"] == "edge"
        assert (pod["securityContext"], pod["hostAliases"]) == (values["securityContext"], values["hostAliases"])
        assert pod["topologySpreadConstraints"][0]["labelSelector"] == objects["Deployment", name]["spec"]["selector"]
        assert values["extraEnv"][0] in pod["containers"][0]["env"]
        assert values["volumeMounts"][0] in pod["containers"][0]["volumeMounts"]


def test_openshift_assigns_the_user(helm):
    assert "65532" in render(helm)
    assert "65532" not in render(helm, "--set=hub.replicas=1,nats.createSecrets=false", "-a=security.openshift.io/v1")


@pytest.mark.parametrize(
    "wrong",
    [
        {"etcd": {"distribution": "k8s"}}, {"etcd": {"certificates": "relative"}},
        {"replicas": 0}, {"replicas": "two"}, {"replica": 3}, {"image": {"digest": "sha256:abc"}},
        {"hub": {"service": {"externalTrafficPolicy": "Global"}}},
        {"hub": {"service": {"type": "Ingress"}}}, {"hub": {"service": {"websocketPort": 70000}}},
        {"webhook": {"failurePolicy": "Maybe"}}, {"secretMounts": {"a": "relative"}}, {"hub": {"advertise": [""]}},
        {"secretMounts": {"a.b": "/etc/a"}}, {"secretMounts": {"a": "/etc/beehive"}},
        {"podLabels": {"beehive/role": "leader"}}, {"podLabels": {"app.kubernetes.io/name": "other"}},
        {"config": {"runtime": {"admin": {"port": 9}}}}, {"config": {"cloudhub": {"websocket": {"port": 9}}}},
        {"config": {"informer": {"namespace": "other"}}}, {"config": {"runtime": {"data": "/data"}}},
        {"metrics": {"serviceMonitor": {"enabled": "yes"}}}, {"metrics": {"serviceMonitor": {"interval": "often"}}},
        {"allowEdgeNodes": "no"}, {"affinity": {"nodeAfinity": {}}}, {"env": {"A": "b"}}, {"env": [{"value": "b"}]},
        {"env": [{"name": "A", "value": 1}]}, {"env": [{"name": "BEEHIVE_INFORMER_POD", "value": "other"}]},
        {"mirror": {"allow": ["https://registry.example/kubelet"]}}, {"mirror": {"cacheBytes": "2Gi"}},
        {"hub": {"replicas": -1}}, {"nats": {"servers": ["nats://me:word@nats:4222"]}},
        {"tolerations": [{"key": "a", "efect": "NoSchedule"}]},
    ],
)  # fmt: skip
def test_invalid_values_are_rejected(helm: Path, tmp_path: Path, wrong: Object) -> None:
    (tmp_path / "values.yaml").write_text(yaml.safe_dump(wrong))
    options = ("--kube-version", "1.34.3", "--values", tmp_path / "values.yaml")
    command: list[str | Path] = [helm, "template", "beehive", CHART, *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert "values don't meet the specifications of the schema" in done.stderr


def test_mirror_finds_its_volumes_where_they_are_mounted(rendered: Callable[..., list[Object]]) -> None:
    def configured(values: Object) -> tuple[Any, dict[str, Object]]:
        documents = rendered(values)
        text = of(documents, "ConfigMap", "beehive-config")["data"]["cloud.yaml"]
        pod = of(documents, "Deployment")["spec"]["template"]["spec"]
        volumes = {one.pop("name"): one for one in pod["volumes"]}
        mounts = {one["mountPath"]: volumes[one["name"]] for one in pod["containers"][0]["volumeMounts"]}
        return load(sections(MODULES), Source("cloud.yaml", text))["cloudhub"].mirror, mounts

    mirror, mounts = configured({"mirror": {"enabled": True}})
    assert mirror == Mirror(enabled=True, cache=mirror.cache), "the chart's defaults are the program's"
    assert mounts[mirror.cache] == {"emptyDir": {}}
    values = VALUES["everything"]["mirror"]
    mirror, mounts = configured({"mirror": values})
    assert (mirror.allow, mirror.cache_bytes, mirror.max_bytes_per_second) == (("registry.example/**",), 10**10, 5e6)
    assert (mounts[mirror.cache], mounts[mirror.layout]) == (values["cacheVolume"], values["layoutVolume"])
    assert mounts[mirror.auth_file.removesuffix("/.dockerconfigjson")] == {"secret": {"secretName": "pull"}}


def test_an_older_kubernetes_is_refused(helm: Path) -> None:
    done = subprocess.run([helm, "template", CHART, "--kube-version", "1.26.9"], capture_output=True, text=True)  # noqa: PLW1510
    assert "incompatible with Kubernetes v1.26.9" in done.stderr
    subprocess.run([helm, "template", CHART, "--kube-version", "1.27.0"], capture_output=True, check=True)


@pytest.mark.parametrize("name", VALUES)
def test_rendered_configuration_is_valid(rendered: Callable[..., list[Object]], name: str) -> None:
    text = of(rendered(VALUES[name]), "ConfigMap", "beehive-config")["data"]["cloud.yaml"]
    pod = {"BEEHIVE_INFORMER_POD": "beehive-1"}
    settings = load(sections(MODULES), Source("cloud.yaml", text, pod, {}))
    assert settings["informer"].pod == "beehive-1"
    assert settings["admission"].register.service == ("" if name.startswith("one") else "beehive-admission")
    if name == "everything":
        assert settings["etcdmanager"].endpoints == ("https://10.0.0.1:2379",)


@pytest.mark.parametrize("distribution", DISTRIBUTIONS)
def test_etcd_presets_agree_with_etcdmanager(rendered: Callable[..., list[Object]], distribution: str) -> None:
    documents = rendered({"etcd": {"distribution": distribution, "config": {"period": "5s"}}}, "--namespace", "other")
    cloud, observer = (
        effective(
            load(sections(MODULES), Source(name, of(documents, "ConfigMap", name)["data"]["cloud.yaml"]))["etcdmanager"]
        )
        for name in ("beehive-config", "beehive-etcd-config")
    )
    pod, preset = of(documents, "DaemonSet", "beehive-etcd")["spec"]["template"]["spec"], DISTRIBUTIONS[distribution]
    assert pod["nodeSelector"] == cloud.node_selector == observer.node_selector
    assert (cloud.report, observer.report, observer.period) == ("other/beehive-etcd", "other/beehive-etcd", 5)
    assert pod["securityContext"]["seLinuxOptions"] == {"type": "spc_t"}
    assert [one["hostPath"]["path"] for one in pod["volumes"] if "hostPath" in one] == [preset.certificates]
    assert (Path(observer.ca_file).name, Path(observer.key_file).name) == (preset.ca, f"{preset.client}.key")


def test_chart_renders_with_reused_values_that_lack_etcd(rendered: Callable[..., list[Object]]) -> None:
    assert "DaemonSet" not in {one["kind"] for one in rendered({"etcd": None})}


def test_rbac_and_webhooks_match_shipped_files_in_release_namespace(
    rendered: Callable[..., list[Object]],
) -> None:
    documents = rendered({}, "--namespace", "upgrades")
    for file in ("rbac.yaml", "webhooks.yaml"):
        for shipped in yaml.safe_load_all((TOP / "configs" / file).read_text()):
            if shipped["kind"] == "Namespace":
                continue
            moved = json.loads(json.dumps(shipped).replace('"namespace": "kubeedge"', '"namespace": "upgrades"'))
            assert of(documents, shipped["kind"], shipped["metadata"]["name"]) == moved
    named = [one for one in documents if "namespace" in one["metadata"]]
    assert {one["metadata"]["namespace"] for one in named} == {"upgrades"}


def test_viewers_can_read_jobs_and_only_operators_can_change_them(
    cluster: ApiServer, rendered: Callable[..., list[Object]]
) -> None:
    documents = rendered({})
    cluster.apply(crd())
    viewer, operator = (of(documents, "ClusterRole", f"beehive-{name}") for name in ("viewer", "operator"))
    aggregated = "rbac.authorization.k8s.io/aggregate-to-view"
    assert (viewer["metadata"]["labels"][aggregated], "aggregate" in str(operator)) == ("true", False)
    for role in (viewer, operator):
        cluster.apply(role)
        name = role["metadata"]["name"]
        subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": name}
        reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name}
        binding = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
                   "metadata": {"name": f"test-{name}"}, "roleRef": reference, "subjects": [subject]}  # fmt: skip
        cluster.apply(binding)

    def may(who: str, verb: str, what: str, *more: str) -> bool:
        asked = cluster.kubectl_result("auth", "can-i", verb, what, f"--as=beehive-{who}", *more)
        return asked.stdout.strip() == "yes"

    wait_until(lambda: may("operator", "create", "nodeupgradejobs.operations.kubeedge.io"), "the role counts", 20)
    jobs = "nodeupgradejobs.operations.kubeedge.io"
    assert may("viewer", "list", jobs)
    assert not any(may("viewer", verb, jobs) for verb in ("create", "patch", "update", "delete"))
    assert all(may("operator", verb, jobs) for verb in ("get", "watch", "patch", "delete"))
    assert all(may("operator", "list", what) for what in ("nodes", "events"))
    assert may("operator", "get", "configmaps/beehive-etcd", "--namespace=kubeedge")
    assert not may("operator", "patch", jobs, "--subresource=status")
    assert not any(may("operator", "get", what, "--namespace=kubeedge") for what in ("secrets", "configmaps"))


def test_pods_avoid_edge_nodes_unless_allowed(rendered: Callable[..., list[Object]]) -> None:
    """The Pods can read the CA key, and so can whoever controls their node."""

    def affinity(values: Object) -> Object | None:
        return of(rendered(values), "Deployment")["spec"]["template"]["spec"].get("affinity")

    assert affinity({}) == {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [NOT_EDGE]}]}}}
    terms = [{"matchExpressions": [IN_ZONE, NOT_EDGE]}, {"matchFields": [BY_NAME], "matchExpressions": [NOT_EDGE]}]
    assert affinity({"affinity": ZONES}) == {**ZONES, "nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}
    assert affinity({"allowEdgeNodes": True}) is None
    assert affinity({"allowEdgeNodes": True, "affinity": ZONES}) == ZONES


def test_env_is_added_to_the_charts_own(rendered: Callable[..., list[Object]]) -> None:
    (container,) = of(rendered(VALUES["everything"]), "Deployment")["spec"]["template"]["spec"]["containers"]
    assert [one["name"] for one in container["env"]] == ["BEEHIVE_INFORMER_POD", "TMPDIR", "HTTPS_PROXY", "NO_PROXY"]


def test_deleting_the_plain_manifest_keeps_the_namespace(cluster: ApiServer) -> None:
    """CloudCore runs in the same namespace."""
    output = cluster.kubectl("delete", "--dry-run=server", "--ignore-not-found", "-o", "name", "-f", str(INSTALL))
    assert "namespace/kubeedge" not in output


@pytest.mark.parametrize(
    ("service", "flags"),
    [
        ({}, "--cloud https://HUB:10002 --token-file"),
        ({"websocketPort": 443, "httpsPort": 8443}, "--cloud https://HUB:8443 --hub HUB:443 "),
        ({"type": "NodePort", "websocketNodePort": 30100, "httpsNodePort": 30102},
         "--cloud https://HUB:30102 --hub HUB:30100 "),
        ({"type": "NodePort"}, "--cloud https://HUB:HTTPS_PORT --hub HUB:WEBSOCKET_PORT "),
    ],
)  # fmt: skip
def test_the_notes_name_the_ports_that_hosts_reach(
    helm: Path, cluster: ApiServer, tmp_path: Path, service: Object, flags: str
) -> None:
    (tmp_path / "values.yaml").write_text(yaml.safe_dump({"hub": {"service": service}}))
    options = (
        "--kubeconfig",
        cluster.kubeconfig,
        "--dry-run=client",
        "--take-ownership",
        "-f",
        tmp_path / "values.yaml",
    )
    done = subprocess.run([helm, "install", "beehive", CHART, *options], capture_output=True, text=True, check=True)
    notes = done.stdout.partition("NOTES:")[2]
    assert flags in notes
    assert ("get service beehive-hub" in notes) is ("HTTPS_PORT" in flags)


def test_service_variables_cannot_override_settings(rendered: Callable[..., list[Object]]) -> None:
    """A Service named `beehive` would set BEEHIVE_PORT and others in every Pod of its namespace."""
    assert of(rendered({}), "Deployment")["spec"]["template"]["spec"]["enableServiceLinks"] is False


def test_only_hub_service_selects_leader(rendered: Callable[..., list[Object]]) -> None:
    documents = rendered({})
    pod = of(documents, "Deployment")["spec"]["template"]["metadata"]["labels"]
    hub = of(documents, "Service", "beehive-hub")["spec"]["selector"]
    assert hub.pop(LABEL) == LEADER
    assert LABEL not in pod, "no Pod is born a leader"
    webhook = of(documents, "Service", "beehive-admission")["spec"]["selector"]
    for selector in (hub, webhook, of(documents, "PodDisruptionBudget")["spec"]["selector"]["matchLabels"]):
        assert selector.items() <= pod.items()


@pytest.mark.parametrize(
    ("service", "policy"),
    [
        ({}, "Local"), ({"type": "NodePort"}, "Cluster"), ({"type": "ClusterIP"}, None),
        ({"externalTrafficPolicy": "Cluster"}, "Cluster"),
        ({"type": "NodePort", "externalTrafficPolicy": "Local"}, "Local"),
    ],
)  # fmt: skip
def test_hub_service_preserves_source_addresses(
    rendered: Callable[..., list[Object]], service: Object, policy: str | None
) -> None:
    """The hub limits connections per address. If hosts shared a few addresses, one client could lock out the fleet."""
    hub = of(rendered({"hub": {"service": service}}), "Service", "beehive-hub")
    assert hub["spec"].get("externalTrafficPolicy") == policy


def test_pod_meets_restricted_security_standard(cluster: ApiServer, rendered: Callable[..., list[Object]]) -> None:
    """Kubernetes' own Pod Security admission checks the Pod against its strictest standard."""
    spec = of(rendered(VALUES["everything"]), "Deployment")["spec"]["template"]["spec"]
    strict = {"pod-security.kubernetes.io/enforce": "restricted"}
    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "strict", "labels": strict}})
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "beehive", "namespace": "strict"}}
    cluster.apply(account)
    del spec["priorityClassName"]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "one", "namespace": "strict"}, "spec": spec}
    output = cluster.kubectl("apply", "--dry-run=server", "-f", "-", stdin=json.dumps(pod))
    assert output == "pod/one created (server dry run)\n"
    spec["containers"][0]["securityContext"]["allowPrivilegeEscalation"] = True
    refused = cluster.kubectl_result("apply", "--dry-run=server", "-f", "-", stdin=json.dumps(pod))
    assert "violates PodSecurity" in refused.stderr


@pytest.fixture
def clouds(cluster: ApiServer, tmp_path: Path) -> Iterator[Callable[[str], Cloud]]:
    """Yield a factory for cloud processes that have only the shipped RBAC rules and know their Pod's name."""
    cluster.apply(crd())
    token = tmp_path / "token"
    token.write_text(cluster.service_account_token("beehive", "kubeedge", TOP / "configs" / "rbac.yaml"))
    made: list[Cloud] = []

    def start(pod: str) -> Cloud:
        labels = {"app.kubernetes.io/name": "beehive", "app.kubernetes.io/component": "cloud"}
        spec = {"containers": [{"name": "beehive", "image": "beehive"}]}
        metadata = {"name": pod, "namespace": "kubeedge", "labels": labels}
        cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
        lease = {"name": "ship", "duration": "3s", "renewDeadline": "2s", "retryPeriod": "200ms"}
        informer = {"server": cluster.url, "tokenFile": str(token), "caFile": str(cluster.ca_file), "pod": pod}
        made.append(Cloud(tmp_path / pod, {**informer, "namespace": "kubeedge", "lease": lease}))
        made[-1].start()
        made[-1].wait_until_ready()
        return made[-1]

    yield start
    for cloud in made:
        cloud.end()
    cluster.kubectl("delete", "pods", "-n", "kubeedge", "--all", "--grace-period=0", "--force")


def test_only_leader_pod_is_labelled(cluster: ApiServer, clouds: Callable[[str], Cloud]) -> None:
    selector = "app.kubernetes.io/name=beehive,beehive/role=leader"

    def leaders() -> str:
        return cluster.kubectl("get", "pods", "-n", "kubeedge", "-l", selector, "-o", "name").strip()

    first = clouds("beehive-1")
    wait_until(lambda: leaders() == "pod/beehive-1", "the first has the label", 10)
    clouds("beehive-2")
    assert leaders() == "pod/beehive-1", "a standby changes nothing"
    assert first.process is not None
    first.process.kill()
    wait_until(lambda: leaders() == "pod/beehive-2", "the second has the label, and the dead one has it no more", 15)


def test_hubs_have_their_own_settings_certificate_and_no_token(rendered: Callable[..., list[Object]]) -> None:
    documents = rendered({"hub": {"replicas": 2}})
    hubs = of(documents, "Deployment", "beehive-hub")["spec"]["template"]
    assert of(documents, "Service", "beehive-hub")["spec"]["selector"] == hubs["metadata"]["labels"]
    assert hubs["spec"]["automountServiceAccountToken"] is False
    assert [one["secret"]["secretName"] for one in hubs["spec"]["volumes"] if "secret" in one] == ["beehive-nats-hub"]
    texts = (
        of(documents, "ConfigMap", "beehive-hub-config")["data"]["hub.yaml"],
        of(documents, "ConfigMap", "beehive-config")["data"]["cloud.yaml"],
    )
    hub, cloud = (load(sections(MODULES), Source(text=text)) for text in texts)
    assert (hub["bridge"], hub["cloudhub"], len(hub["bridge"].servers)) == (cloud["bridge"], cloud["cloudhub"], 3)

    def certificate(role: str, key: str) -> x509.Certificate:
        text = base64.b64decode(of(documents, "Secret", f"beehive-nats-{role}")["data"][key])
        return x509.load_pem_x509_certificate(text)

    certificate("hub", "tls.crt").verify_directly_issued_by(certificate("server", "ca.crt"))
    with pytest.raises(ValueError, match="does not match"):  # or a hub could join the cluster as a server
        certificate("hub", "tls.crt").verify_directly_issued_by(certificate("routes", "ca.crt"))
    ingress = of(documents, "NetworkPolicy", "beehive-nats")["spec"]["ingress"]
    assert [
        (rule["ports"], [one["podSelector"]["matchLabels"]["app.kubernetes.io/component"] for one in rule["from"]])
        for rule in ingress
    ] == [([{"port": 4222}], ["cloud", "hub"]), ([{"port": 6222}], ["nats"])]

    changed = rendered(
        {
            "hub": {"replicas": 3, "autoscaling": {"enabled": True}, "image": hubs["spec"]["containers"][0]["image"]},
            "config": {"taskmanager": {"cloud": {"offlineAfter": "2m"}}},
            "image": {"tag": "next"},
            "replicas": 3,
            "resources": {"limits": {"memory": "2Gi"}},
            "secretMounts": {"etcd-client": "/etc/beehive-etcd"},
            "webhook": {"enabled": False},
            "etcd": {"distribution": "k3s"},
            "pullSecrets": {"namespaces": ["shop"]},
            "allowDrain": True,
        }
    )
    assert of(changed, "Service", "beehive-hub") == of(documents, "Service", "beehive-hub")
    assert of(changed, "Deployment", "beehive-hub")["spec"]["template"] == hubs
    assert of(changed, "Deployment")["spec"]["template"] != of(documents, "Deployment")["spec"]["template"]
