"""Read the one record of sent messages that release 0.6.0 kept for all URLs."""

from collections.abc import Mapping

import msgspec


def read_shared_record(data: Mapping[str, str]) -> dict[str, str] | None:
    """Return the last occurrence of each subject, unless the ConfigMap has no such record or it has been taken over."""
    if data.get("receivers", "") not in ("", "{}"):
        return None
    try:
        return msgspec.json.decode(data.get("sent", ""), type=dict[str, str])
    except msgspec.MsgspecError:
        return None
