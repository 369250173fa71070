"""Nodes that an earlier release started lack control methods for diagnosis."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.control import ControlClient

if TYPE_CHECKING:
    from podwire import Cluster

RECENT = {"inspect", "probe_all", "trace_arm_all", "trace_collect_all"}


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_the_error_recommends_a_restart(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, call = podwire_cluster, ControlClient.call

    async def call_unknown(self: ControlClient, method: str, **params: Any) -> Any:
        return await call(self, f"{method}_unknown" if method in RECENT else method, **params)

    monkeypatch.setattr(ControlClient, "call", call_unknown)
    message = r"^an earlier release .* restart it with 'podwire stop' and 'podwire start'[^\n]*$"
    with pytest.raises(UsageError, match=message):
        await cluster.trace("node-0", "node-1")
    with pytest.raises(UsageError, match=message):
        await cluster.trace_matrix(nodes=True)
    with pytest.raises(UsageError, match=message):
        await cluster.diagnose()
