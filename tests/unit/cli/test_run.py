"""The errors of podwire run."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from podwire.cli.run import _create_one
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS


async def test_the_suggested_deletion_names_the_namespace() -> None:
    client = AsyncMock()
    client.create.side_effect = ApiError(409, "AlreadyExists", "taken")
    with pytest.raises(UsageError, match="'kubectl delete pod web -n shop'"):
        await _create_one(client, PODS, {"metadata": {"name": "web", "namespace": "shop"}})
