"""A cluster works again soon after each kind of fault; ``make torture`` compares with processes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.recovery import CASES, NODES, Case, measure, prepare

if TYPE_CHECKING:
    from podwire import Cluster

# Longer than keepalive and connection attempts take to fail.
LONG_S = 70.0


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=NODES, dns=False)
async def test_a_new_pod_and_service_work_soon_after_each_fault(podwire_cluster: Cluster) -> None:
    await prepare(podwire_cluster)
    long_ones = [Case(kind, "controlplane") for kind in ("poweroff", "hang")]
    for case, lasts_s in [*((each, 5.0) for each in CASES), *((x, LONG_S) for x in long_ones)]:
        recovery = await measure(podwire_cluster, case, lasts_s)
        # After a partition, TCP waits for its next retransmission, and refused clients back off.
        waits = case.kind == "cut" or case == Case("crash", "controlplane")
        assert recovery.service_s < (10 if waits else 3), (case, lasts_s)
