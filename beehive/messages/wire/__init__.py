"""The wire codec: pure conversion between KubeEdge's message JSON and typed messages.

Each websocket text frame is one JSON object with `header`, `route` and `content`, followed by a newline. Key order and
escapes match Go's encoder. Between Beehive peers, an extra top-level key, `beehive`, holds the whole typed message.
KubeEdge ignores that key, and `content` is exactly what it expects. A field that is added to a message in `tasks.py`
needs a default, or a newer peer rejects an older peer's frames.

| Typed message | operation | content | `beehive` key |
|---|---|---|---|
| StartTask | `Check` | the spec with KubeEdge's keys; always an image, never a node list, host or token | yes |
| TaskReport | `UpdateNodeActionStatus` | KubeEdge's five keys, for the action that ended last | yes |
| ReportAck | `response`, with `parent_msg_id` | `"OK"` | yes |
| CancelTask, RollBackTask | the type's name | null; sent only to peers with `Beehive-Protocol: 1` | yes |
| PrefetchTask, PrefetchReport | the type's name | null; only between Beehive's peers | yes |
| WatchHealth | the type's name | null; only to an agent whose inventory has a health | yes |
| StopLease | the type's name | null; only in response to a LeaseRequest that asks for it | yes |
| LeaseRequest | `Hello` | null | yes |
| none (handled by the hubs) | `CaChanged` | the digest of the cloud's new CA; also only to such peers | no |
| none (handled by the hubs) | `Inventory` | the agent's inventory; only to a hub with the feature `targets` | no |

An upstream KubeEdge peer, called "legacy" in the code, sends no `beehive` key. Its report decodes to a TaskReport with
uid `""`, attempt -1 and revision 0. Its task decodes to a StartTask with the message's ID as uid, attempt -1 and a
lease that never expires. `is_legacy` recognises both.

Decoding raises `RejectedError` for a frame that is not JSON, is larger than 1 MiB, or is a malformed message of the
table above. Any other operation decodes to `Other` and is never an error. The hubs decide what then happens to the
connection (`modules/cloudhub/ports/connection.py`, `modules/edgehub/session.py`).
"""

from beehive.messages.wire.decode import FromCloud, FromEdge, ca_in, from_cloud, from_edge, is_legacy, rejection
from beehive.messages.wire.encode import (
    answer,
    ca_changed,
    keepalive,
    legacy_status,
    to_cloud,
    to_edge,
    to_legacy_cloud,
    to_legacy_edge,
)
from beehive.messages.wire.frame import (
    CA_CHANGED,
    CONTROL,
    ERROR,
    KEEPALIVE,
    MAX_BYTES,
    REPORT,
    RESPONSE,
    Frame,
    Header,
    Other,
    Read,
    Route,
    encode,
)
from beehive.messages.wire.http_reports import TOO_LARGE, Post, task_status, upgrade_result
from beehive.messages.wire.inventory import INVENTORY, inventory_frame, inventory_in
from beehive.messages.wire.kubeedge import (
    LEGACY_UID,
    NO_LEASE,
    RESOURCE,
    Task,
    is_name,
    legacy_results,
    task_of,
)
from beehive.messages.wire.protocol import (
    CA_HEADER,
    FEATURES_HEADER,
    PROTOCOL,
    PROTOCOL_HEADER,
    close_reason,
    spread_of,
    spread_reason,
)

__all__ = [
    "CA_CHANGED",
    "CA_HEADER",
    "CONTROL",
    "ERROR",
    "FEATURES_HEADER",
    "INVENTORY",
    "KEEPALIVE",
    "LEGACY_UID",
    "MAX_BYTES",
    "NO_LEASE",
    "PROTOCOL",
    "PROTOCOL_HEADER",
    "REPORT",
    "RESOURCE",
    "RESPONSE",
    "TOO_LARGE",
    "Frame",
    "FromCloud",
    "FromEdge",
    "Header",
    "Other",
    "Post",
    "Read",
    "Route",
    "Task",
    "answer",
    "ca_changed",
    "ca_in",
    "close_reason",
    "encode",
    "from_cloud",
    "from_edge",
    "inventory_frame",
    "inventory_in",
    "is_legacy",
    "is_name",
    "keepalive",
    "legacy_results",
    "legacy_status",
    "rejection",
    "spread_of",
    "spread_reason",
    "task_of",
    "task_status",
    "to_cloud",
    "to_edge",
    "to_legacy_cloud",
    "to_legacy_edge",
    "upgrade_result",
]
