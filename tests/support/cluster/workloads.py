"""Generated workloads of one node, and the judge that reads only the files which they write.

Each Pod rewrites a file in `/data/alive` for as long as it works, and one in `/data/done` if it ends by its own will.
The host creates `/data/changed` when the change first starts its kubelet. From then on, slow Pods start slowly.
"""

import random
from dataclasses import dataclass

from tests.support.cluster.node import PAUSE
from tests.support.cluster.registry import PRIVATE

SLOW = 90
"""The seconds that a slow pull, init container or start takes."""
DATA = "/srv/data"
ROLES = ("server", "initialises", "pulls", "database", "batch", "short-batch", "worker", "greedy", "sidecar")
_WHEN_SLOW = f"if [ -e /data/changed ]; then sleep {SLOW} & wait $!; fi"
_SCRIPTS = {
    "database": (f"rm -f /data/database; {_WHEN_SLOW}; touch /data/database", ""),
    "waiting-client": ("sleep 5; until [ -e /data/database ]; do sleep 2; done", ""),
    "crashing-client": ("sleep 5; [ -e /data/database ] || exit 1", ""),
    "short-batch": ("", "if [ -e /data/changed ]; then touch /data/done/$NAME; exit 0; fi"),
    "worker": ("turns=0", "if [ -e /data/changed ] && [ $((turns += 1)) -gt 6 ]; then exit 0; fi"),
    "greedy": ("", "if [ -e /data/changed ]; then touch /data/done/$NAME; cp /bin/sh /scratch; fi"),
}
"""What a role does before it is ready, and after each sign of life."""


@dataclass(frozen=True)
class Workload:
    """One Pod, with its owner."""

    role: str
    owner: str = "Pod"
    exit_code: int = 0
    """How it exits on SIGTERM."""
    restart_policy: str = "Always"

    @property
    def name(self):
        return f"{self.role}-{self.owner.lower()}"

    def manifest(self, node, namespace, image=PAUSE):
        """Return the object that makes the Pod run on this node."""
        spec = self.pod_spec(node, namespace, image)
        metadata = {"name": self.name, "namespace": namespace}
        if self.owner in ("Pod", "Static"):
            return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
        labels = {"app": self.name}
        owned = {"template": {"metadata": {"labels": labels}, "spec": spec}}
        if self.owner == "Job":
            return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": owned}
        owned["selector"] = {"matchLabels": labels}
        return {"apiVersion": "apps/v1", "kind": self.owner, "metadata": metadata, "spec": owned}

    def pod_spec(self, node, namespace, image=PAUSE):
        start, turn = _SCRIPTS.get(self.role, ("", ""))
        identity = "$NAME" if self.owner == "Static" else "$ID"  # A static Pod gets a new UID with a new manifest.
        script = (
            f"trap 'exit {self.exit_code}' TERM\n{start}\necho > /ready; httpd -h /\n"
            f"while :; do echo $NAME > /data/alive/{identity}\n{turn}\nsleep 2 & wait $!; done"
        )
        main = _container("main", script) | {"image": image, "resources": {"requests": {"cpu": "50m"}}}
        spec = {
            "containers": [main],
            "restartPolicy": self.restart_policy,
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 5,
            "volumes": [{"name": "data", "hostPath": {"path": DATA}}],
        }
        if self.owner != "Static":
            spec["nodeSelector"] = {"kubernetes.io/hostname": node}
        if self.owner not in ("Static", "DaemonSet"):  # A DaemonSet itself deletes a Pod whose Node has lost a label.
            spec["nodeSelector"]["has"] = "workloads"
        ready = {"httpGet": {"path": "/ready", "port": 80}, "periodSeconds": 3}
        match self.role:
            case "initialises":
                spec["initContainers"] = [_container("init", f"trap exit TERM; {_WHEN_SLOW}")]
            case "sidecar":
                sidecar = _container("sidecar", f"trap 'exit {self.exit_code}' TERM; sleep 2000000000 & wait")
                spec["initContainers"] = [sidecar | {"restartPolicy": "Always"}]
            case "pulls" if self.owner != "Static":
                main |= {"image": f"{PRIVATE}/{namespace}:1", "imagePullPolicy": "Always"}
            case "database":
                main["startupProbe"] = ready | {"failureThreshold": 200}
            case "waiting-client" | "crashing-client":
                main["readinessProbe"] = ready
            case "greedy":
                spec["volumes"].append({"name": "scratch", "emptyDir": {"sizeLimit": "100Ki"}})
                main["volumeMounts"].append({"name": "scratch", "mountPath": "/scratch"})
        return spec


def _container(name, script):
    fields = {"NAME": "metadata.name", "ID": "metadata.uid"}
    return {
        "name": name,
        "image": PAUSE,
        "command": ["/bin/sh", "-c", script.replace("$(", "$$(")],
        "env": [{"name": key, "valueFrom": {"fieldRef": {"fieldPath": path}}} for key, path in fields.items()],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }


def draw_workloads(dice: random.Random):
    """Return a node's workloads. Like every real node, it has a DaemonSet's Pod that needs no other."""

    def draw(role, owners=("Pod", "Deployment", "StatefulSet", "DaemonSet", "Static")):
        exit_code = dice.choice((0, 0, 143))
        if role.endswith("batch"):
            return Workload(role, dice.choice(("Pod", "Job", "Job")), exit_code, dice.choice(("Never", "OnFailure")))
        return Workload(role, dice.choice(owners), exit_code)

    workloads = [draw("proxy", ["DaemonSet"])]
    for role in dice.sample(ROLES, dice.randint(3, 5)):
        if role == "database":  # If it had no controller, its client would lose it permanently at a shutdown.
            workloads.append(draw(role, ("Deployment", "StatefulSet", "DaemonSet", "Static")))
            workloads.append(draw(dice.choice(("waiting-client", "crashing-client"))))
        else:
            workloads.append(draw(role, ("Pod", "Deployment")) if role == "greedy" else draw(role))
    return workloads


class Judge:
    """Knows nothing of Kubernetes or Beehive. `data` is the directory that the Pods write to."""

    def __init__(self, data):
        self._data = data

    def signs(self):
        """Return the time of each Pod's last sign of life."""
        return {file: file.stat().st_mtime_ns for file in (self._data / "alive").iterdir()}

    def silent_since(self, signs):
        """Return the names of the Pods that have given no further sign, and have not ended by their own will."""
        silent = {file.read_text().strip() for file, time in signs.items() if file.stat().st_mtime_ns == time}
        return silent - {file.name for file in (self._data / "done").iterdir()}
