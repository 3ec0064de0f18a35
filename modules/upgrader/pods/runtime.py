"""Asks the container runtime which Pods run. Neither the cluster nor EdgeCore's database can tell that."""

import time
from collections import defaultdict

import anyio

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.kubernetes import cri
from modules.upgrader.pods.model import Container, RuntimePod
from modules.upgrader.staging.endpoint import Endpoint

_TIMEOUT = 15.0


def read_running(endpoint: Endpoint) -> dict[str, RuntimePod]:
    """Return the runtime's Pods by their keys. Blocks. Raises UnavailableError."""
    try:
        return anyio.run(_read, cri.Cri(endpoint.socket, endpoint.origin))
    except TimeoutError:
        raise UnavailableError(f"the container runtime has not listed its Pods within {_TIMEOUT:g} s") from None
    except RejectedError as error:
        raise UnavailableError(error.reason) from error


async def _read(runtime: cri.Cri) -> dict[str, RuntimePod]:
    with anyio.fail_after(_TIMEOUT):
        # In this order, each container's sandbox is listed unless both have been removed.
        containers = await runtime.containers()
        pod_of_sandbox = {sandbox.id: _pod_of(sandbox) for sandbox in await runtime.sandboxes()}
        pods = {}
        instances: dict[tuple[str, str], list[cri.Container]] = defaultdict(list)
        for container in sorted(containers, key=lambda listed: (listed.is_running, listed.created_at)):
            if pod := pod_of_sandbox.get(container.sandbox_id):
                pods[pod.key] = pod
                instances[pod.key, container.metadata.name].append(container)
        for (key, name), (*earlier, newest) in instances.items():
            pods[key].containers[name] = Container(
                id=newest.id,
                attempt=newest.metadata.attempt,
                is_running=newest.is_running,
                age=round(time.time() - newest.created_at / 1e9, 1),
                exit_code=await runtime.exit_code(newest),
                follows_exit=any(container.sandbox_id == newest.sandbox_id for container in earlier),
            )
        return pods


def _pod_of(sandbox: cri.Sandbox) -> RuntimePod:
    metadata = sandbox.metadata
    annotations = {annotation.key: annotation.value for annotation in sandbox.annotations}
    is_static = annotations.get("kubernetes.io/config.source") == "file"
    return RuntimePod(f"{metadata.namespace}/{metadata.name}", metadata.uid, {}, is_static)
