"""A failed trace in a large cluster inspects only the machines that can be responsible."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.tracer import SMALL_CLUSTER
from podwire.emulator.host.control.node import NodeClient
from tests.support.cluster.diagnosis import set_scene

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.podwire(time="virtual", nodes=SMALL_CLUSTER + 1, dns=False)
async def test_uninvolved_machines_are_not_inspected(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await set_scene(podwire_cluster)
    asked: set[str] = set()
    connect = NodeClient.__init__

    def recording(self: NodeClient, address: str, *args: Any) -> None:
        asked.add(Path(address).stem)
        connect(self, address, *args)

    async with podwire_cluster.cut("node-0", "node-1"):
        with monkeypatch.context() as patch:
            patch.setattr(NodeClient, "__init__", recording)
            trace = await podwire_cluster.trace("client", "web:80")
    assert "node-0 ↔ node-1 is cut" in trace.cause
    assert asked == {"node-0", "node-1"}
