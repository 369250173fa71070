"""A ReplicaSet that needs several bursts does not rest between them."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from podwire.agents.controllers.shared import replicas
from podwire.agents.controllers.shared.core import replicas as rules
from podwire.agents.controllers.shared.pace import REST_EACH_S

if TYPE_CHECKING:
    import podwire

pytestmark = [pytest.mark.slow, pytest.mark.podwire(nodes=1, dns=False, time="virtual", seed=1)]
BURST = 30
REPLICA_SET = {
    "apiVersion": "apps/v1",
    "kind": "ReplicaSet",
    "metadata": {"name": "web"},
    "spec": {
        "replicas": 6 * BURST,
        "selector": {"matchLabels": {"app": "web"}},
        "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {"schedulerName": "none", "containers": [{"name": "web", "image": "nginx"}]},
        },
    },
}


async def test_bursts_follow_each_other(
    podwire_cluster: podwire.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in (replicas, rules):
        monkeypatch.setattr(module, "BURST_REPLICAS", BURST)
    await podwire_cluster.apply(REPLICA_SET)
    began = time.monotonic()
    await podwire_cluster.wait("replicaset/web", f"jsonpath={{.status.replicas}}={6 * BURST}")
    rests_s = sum(number * BURST * REST_EACH_S for number in range(6))
    assert time.monotonic() - began < rests_s
