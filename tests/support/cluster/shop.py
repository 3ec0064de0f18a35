"""A Pod that keeps writing, and serves its own view of an emptyDir, a ConfigMap, a Secret and a token."""

import uuid

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.node import Node
from tests.support.tools.waiting import wait_until

IMAGE = "registry.example/shop:v1"
_SCRIPT = """
trap exit TERM
[ -e /data/first ] || busybox cat /proc/sys/kernel/random/uuid > /data/first
busybox httpd -p 8080 -h /
while :; do echo order >> /data/orders; sleep 1; done
"""
_FILES = ("data/first", "settings/price", "login/user", "var/run/secrets/kubernetes.io/serviceaccount/token")


class Shop:
    """The Pod `default/shop` on one host."""

    def __init__(self, cluster: Cluster, node: Node) -> None:
        self._api = cluster.api
        self._node = node
        self._first = None
        programs = cluster.busybox()
        cluster.registry.push("shop:v1", [programs | {"/bin/busybox": programs["/bin/sh"]}], ("sh", "-c", _SCRIPT))
        self._apply("Secret", stringData={"user": "till"})
        self._apply("ConfigMap", data={"price": "1"})

    def _apply(self, kind: str, **fields: object) -> None:
        self._api.apply({"apiVersion": "v1", "kind": kind, "metadata": {"name": "shop"}, **fields})

    def recreate(self, **fields: object) -> None:
        """Replace the Pod with a new one, and wait until that has taken a dozen orders and so runs steadily."""
        self._api.kubectl("delete", "pod", "shop", "--ignore-not-found", "--timeout=240s")
        volumes = [
            {"name": "data", "emptyDir": {}},
            {"name": "settings", "configMap": {"name": "shop"}},
            {"name": "login", "secret": {"secretName": "shop"}},
        ]
        mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
        containers = [
            {"name": "till", "image": IMAGE, "volumeMounts": mounts, "resources": {"requests": {"cpu": "500m"}}}
        ]
        spec = {"nodeName": self._node.name, "hostNetwork": True, "containers": containers, "volumes": volumes}
        self._apply("Pod", spec=spec | fields)
        wait_until(lambda: self._count_orders() >= 12, "the Pod takes orders", 240, pause=1)
        self._first = self._read("data/first")

    def _read(self, path: str) -> str:
        return self._node.machine.try_run("busybox", "wget", "-qO-", f"http://127.0.0.1:8080/{path}").stdout

    def _count_orders(self) -> int:
        return len(self._read("data/orders").split())

    def has_its_files(self) -> bool:
        """Return whether the Pod finds all its files, including the one that it wrote at its first start."""
        return all(map(self._read, _FILES)) and self._read("data/first") == self._first

    def require_working(self) -> None:
        """Require that the Pod has its files, still writes, and receives a change of its ConfigMap."""
        assert self.has_its_files()
        orders = self._count_orders()
        price = uuid.uuid4().hex
        self._apply("ConfigMap", data={"price": price})

        def has_price() -> bool:
            # A change of the Pod makes its kubelet refresh the volumes at once.
            self._api.kubectl("annotate", "--overwrite", "pod", "shop", f"refresh={uuid.uuid4().hex}")
            return self._read("settings/price") == price

        wait_until(has_price, "the Pod sees its changed ConfigMap", 240, pause=2)
        wait_until(lambda: self._count_orders() > orders, "the Pod writes", 60, pause=0.5)
