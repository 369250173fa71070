"""When the kubelet retries a sandbox whose volumes it could not read from the API server."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from podwire.agents.kubelet import pod_sandbox
from podwire.agents.kubelet.core.record import PodRecord
from podwire.emulator.kube.client.errors import ApiError


@pytest.mark.parametrize(("status", "waits_s"), [(403, [0.5, 1.0]), (500, [10.0, 10.0])])
async def test_a_forbidden_volume_is_retried_like_a_failed_mount(status, waits_s, monkeypatch):
    monkeypatch.setattr(pod_sandbox, "complaint_of", lambda plugin, config: None)
    node = Mock()
    node.role.clock.time.return_value = node.role.clock.monotonic.return_value = 100.0
    node.role.rng.getrandbits.return_value = 1
    node.role.rng.random.return_value = 0.0
    node.content.prepare = AsyncMock(side_effect=ApiError(status, "", "no relationship found"))
    sandbox = pod_sandbox.PodSandbox(
        node, Mock(obj={"metadata": {}}), PodRecord("uid", 0.0), Mock()
    )
    for wait_s in waits_s:
        assert not await sandbox.create(Mock(), Mock())
        assert sandbox.creation_backoff_left_s() == wait_s
