"""The garbage collector's lookup of an owner that its informers have not seen."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from podwire.agents.controllers.garbagecollector.core import item_of
from podwire.agents.controllers.garbagecollector.loop import GarbageLoop
from podwire.emulator.kube.apimachinery.status import no_such_path, not_found
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import CONFIGMAPS


async def test_an_owner_is_not_absent_just_because_its_api_is() -> None:
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "w", "uid": "1"}
    metadata = {"name": "m", "namespace": "default", "uid": "2", "ownerReferences": [owner]}
    item = item_of({"metadata": metadata}, CONFIGMAPS)
    errors = no_such_path(), not_found("widgets", "example.com", "w")
    context = Mock()
    context.client.get = AsyncMock(side_effect=[ApiError(404, e.reason, e.message) for e in errors])
    loop = GarbageLoop(context)
    with pytest.raises(ApiError):
        await loop._exists(item, item.owners[0])
    assert not await loop._exists(item, item.owners[0])
