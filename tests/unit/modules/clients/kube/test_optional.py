"""A kind whose CRD or permission may be missing."""

from unittest.mock import AsyncMock, Mock

import pytest

from beehive.errors import UnavailableError
from modules.clients.kube.kinds import ROLLOUTS
from modules.clients.kube.optional import OptionalKind
from modules.clients.kube.responses import Reply


async def test_forbidden_kind_does_not_look_empty_after_a_server_error():
    client = Mock(list=AsyncMock(side_effect=[Reply(403, b""), Reply(500, b"")]))
    optional = OptionalKind(Mock(kind=ROLLOUTS), client)
    await optional.refresh()
    with pytest.raises(UnavailableError):
        await optional.refresh()
    assert "apply configs/rbac.yaml" in optional.forbidden
