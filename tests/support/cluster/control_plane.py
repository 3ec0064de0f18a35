"""etcd, kube-apiserver, kube-controller-manager, kube-scheduler and CoreDNS, with a CA for the nodes' credentials."""

import base64
import json
from pathlib import Path
from typing import Any

import trustme

from tests.support.cluster.network import GATEWAY, SERVICES, Network
from tests.support.servers.build import COREDNS, ETCD, KUBE_APISERVER, KUBECTL, build, kubernetes
from tests.support.servers.keys import signing_key


class ControlPlane:
    """The control plane of one cluster. It authorizes as kubeadm's does: Node, RBAC and NodeRestriction."""

    def __init__(self, directory: Path, network: Network) -> None:
        self._directory, self._network = directory, network
        self._ca = trustme.CA()
        self.ca_file = directory / "ca.crt"
        self._ca.cert_pem.write_to_path(str(self.ca_file))
        self.kubeconfig = self.credentials("admin", "system:masters")

    def start(self) -> None:
        """Start the programs, and return when the API server is ready."""
        directory, start = self._directory, self._network.start
        start("etcd", build(ETCD), f"--data-dir={directory / 'etcd'}", "--unsafe-no-fsync")
        serving, client, key = directory / "serving.pem", directory / "kubelet-client.pem", signing_key(directory)
        names = (GATEWAY, "10.96.0.1", "kubernetes.default.svc")
        self._ca.issue_cert(*names).private_key_and_cert_chain_pem.write_to_path(str(serving))
        self._issue("kube-apiserver", "system:masters").private_key_and_cert_chain_pem.write_to_path(str(client))
        server = start(
            "kube-apiserver", build(KUBE_APISERVER), "--etcd-servers=http://127.0.0.1:2379",
            f"--bind-address={GATEWAY}", f"--advertise-address={GATEWAY}", f"--service-cluster-ip-range={SERVICES}",
            f"--tls-cert-file={serving}", f"--tls-private-key-file={serving}", f"--client-ca-file={self.ca_file}",
            f"--kubelet-client-certificate={client}", f"--kubelet-client-key={client}",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
            "--service-account-issuer=https://kubernetes.default.svc", "--kubelet-preferred-address-types=InternalIP",
            "--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction", "--allow-privileged",
            "--enable-aggregator-routing",  # no kube-proxy runs here, so webhooks are called at their Pods' addresses
        )  # fmt: skip
        server.wait_ready(lambda: self.succeeds("get", "--raw=/readyz"), 180)
        alone = ("--leader-elect=false", "--secure-port=0")
        start(
            "kube-controller-manager", build(kubernetes("kube-controller-manager")), *alone,
            f"--kubeconfig={self.kubeconfig}", f"--root-ca-file={self.ca_file}",
            f"--service-account-private-key-file={key}", f"--flex-volume-plugin-dir={directory / 'flex'}",
        )  # fmt: skip
        scheduler = self.credentials("system:kube-scheduler")
        start("kube-scheduler", build(kubernetes("kube-scheduler")), *alone, f"--kubeconfig={scheduler}")
        names_in_cluster = f"kubernetes cluster.local {{\nkubeconfig {self.kubeconfig} test\n}}"
        (directory / "Corefile").write_text(f". {{\nbind {GATEWAY}\n{names_in_cluster}\n}}\n")
        start("coredns", build(COREDNS), "-conf", directory / "Corefile")

    def credentials(self, user: str, group: str = "system:authenticated") -> Path:
        """Write a self-contained kubeconfig with a client certificate, and return its path."""
        leaf = self._issue(user, group)
        cluster = {"server": f"https://{GATEWAY}:6443", "certificate-authority-data": _encoded(self._ca.cert_pem)}
        proof = {
            "client-certificate-data": _encoded(leaf.cert_chain_pems[0]),
            "client-key-data": _encoded(leaf.private_key_pem),
        }
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": proof}],
        }
        path = self._directory / f"{user.replace(':', '-')}.kubeconfig"
        path.write_text(json.dumps(config))
        path.chmod(0o600)
        return path

    def _issue(self, user: str, group: str) -> trustme.LeafCert:
        return self._ca.issue_cert("client.invalid", common_name=user, organization_name=group)

    def kubectl(self, *arguments: str | Path, stdin: str = "") -> str:
        """Run kubectl as the administrator and return its output. It must succeed."""
        done = self._network.run(build(KUBECTL), f"--kubeconfig={self.kubeconfig}", *arguments, stdin=stdin)
        assert done.returncode == 0, f"kubectl {' '.join(map(str, arguments))}: {done.stderr}"
        return done.stdout

    def succeeds(self, *arguments: str) -> bool:
        """Return whether kubectl exits with 0."""
        return self._network.run(build(KUBECTL), f"--kubeconfig={self.kubeconfig}", *arguments).returncode == 0

    def get(self, *arguments: str) -> Any:
        """Return what `kubectl get` finds, decoded."""
        return json.loads(self.kubectl("get", *arguments, "-o", "json"))

    def apply(self, manifest: dict[str, Any]) -> None:
        """Apply one object."""
        self.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))


def _encoded(blob: trustme.Blob) -> str:
    return base64.b64encode(blob.bytes()).decode()
