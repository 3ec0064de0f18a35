"""Provides the control plane's images before kubeadm begins.

The kubelet runs whatever the node has under a tag. A rehearsal pulls the images long before the node's turn, and the
operator may since have corrected one that has failed on the canary. An image that an earlier check has pulled is
therefore pulled again, until a manifest names it. An image that came to the node in another way is never replaced.
"""

import anyio
import msgspec

from beehive.errors import RejectedError
from modules.upgrader.host.files import read_json
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import kubeadm
from modules.upgrader.host.kubernetes.cri import Cri
from modules.upgrader.host.names import keadm_log

_PULL_TIMEOUT = 900.0


class Images:
    """The images of one check. `pulled-images.json` has the ID of each image that a check has pulled, by name."""

    def __init__(self, host: Host, runtime: Cri) -> None:
        self._host = host
        self._runtime = runtime
        self._path = host.layout.home / "pulled-images.json"
        self._pulled = read_json(self._path, dict[str, str]) or {}
        self._can_pull_again = True

    async def provide(self, name: str) -> None:
        """Pull the image if the node lacks it, or has it only from an earlier check. Raises RejectedError."""
        present = await self._runtime.image(name)
        if present and not (self._can_pull_again and self._is_from_a_check(name, present.id)):
            return
        try:
            with anyio.fail_after(_PULL_TIMEOUT):
                await self._runtime.pull(name, None)
        except (RejectedError, TimeoutError) as error:
            why = str(error) or f"timed out after {_PULL_TIMEOUT:g} s"
            if present is None:
                raise RejectedError(f"{name} is not on this node and cannot be pulled: {why}") from None
            # The registry may run in the cluster that a retry is to repair. Each further try could take a timeout.
            keadm_log.warning("using the images that were pulled earlier, as %s cannot be pulled again: %s", name, why)
            self._can_pull_again = False
            return
        if (pulled := await self._runtime.image(name)) and pulled.id != self._pulled.get(name):
            self._pulled[name] = pulled.id
            self._host.files.directory(self._path.parent)
            self._host.files.replace(self._path, msgspec.json.encode(self._pulled))

    def _is_from_a_check(self, name: str, image_id: str) -> bool:
        components = (*kubeadm.COMPONENTS, kubeadm.ETCD)
        in_use = [kubeadm.container(self._host.layout, component).get("image") for component in components]
        return self._pulled.get(name) == image_id and name not in in_use
