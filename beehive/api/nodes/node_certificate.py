"""How a certificate names its node. The hub issues it this way, and the agent checks what it gets.

The common name is `system:node:NAME`, as in KubeEdge. X.509 limits it to 64 characters, so a longer node name is in a
URI subject alternative name instead. The common name then holds an abbreviation that is not a valid node name, so that
a hub of an earlier release rejects the certificate instead of taking it for another node's.
"""

import hashlib

COMMON_NAME_PREFIX = "system:node:"
URI_PREFIX = "urn:beehive:node:"
MAX_PLAIN_LENGTH = 64 - len(COMMON_NAME_PREFIX)
"""The length of the longest node name that fits into a common name."""
_DIGEST_LENGTH = 32


def abbreviated(node: str) -> str:
    """Return the name if it fits into a common name, and otherwise its beginning, `~` and a digest."""
    if len(node) <= MAX_PLAIN_LENGTH:
        return node
    digest = hashlib.sha256(node.encode()).hexdigest()[:_DIGEST_LENGTH]
    return f"{node[: MAX_PLAIN_LENGTH - _DIGEST_LENGTH - 1]}~{digest}"
