"""Observations of the Pod `shop/till`, which has one container."""

import msgspec

from modules.upgrader.pods.model import Container, Desired, Pod, RuntimePod


def running(instance=0, uid="uid", is_static=False, **fields):
    """Return the runtime's Pods when the container has restarted `instance` times."""
    container = Container(f"id-{instance}", instance, **{"age": 3600.0, "follows_exit": instance > 0, **fields})
    pod = RuntimePod("shop/till-edge-7" if is_static else "shop/till", uid, {"till": container}, is_static)
    return {pod.key: pod}


def exited(code, instance=0):
    return running(instance, is_running=False, exit_code=code)


def described(policy="Always", metadata=None, container=None, spec=None, **status):
    document = {
        "metadata": {"namespace": "shop", "name": "till", "uid": "uid", **(metadata or {})},
        "spec": {"restartPolicy": policy, "containers": [{"name": "till", **(container or {})}], **(spec or {})},
        "status": {"phase": "Running", **status},
    }
    return msgspec.convert(document, Pod)


def wanted(policy="Always", **fields):
    return Desired([described(policy, **fields)], [])


def unready(instance, **fields):
    return wanted(containerStatuses=[{"containerID": f"containerd://id-{instance}", "ready": False}], **fields)
