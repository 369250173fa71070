"""The scenario of ``podwire compare`` on racks."""

from __future__ import annotations

import pytest

from podwire.apps.compare.scenario import Pace
from podwire.apps.compare.variants import find
from podwire.apps.compare.virtual import run_in_virtual_time

PACE = Pace(change_s=20, death_s=20, break_s=2, idle_s=10, look_s=0.05, settle_s=2, watch_s=2)


@pytest.mark.slow
def test_a_racks_router_notices_a_dead_node_within_its_hold_time() -> None:
    found = run_in_virtual_time(
        find("calico"), PACE, nodes=3, racks=2, loss=0, seed=1, report=lambda _: None
    )
    assert max(found["block"]) < 2
    assert 5 < max(found["poweroff"]) < 10
    # The link failure also affects packets that have only the pods' addresses.
    assert (found["lost"], found["heal"]) == ([100], [0])
    # Keepalives leave by eth0, and requests to etcd by the management network.
    assert min(found["octets"][:3]) > 0
    assert found["change_octets"][0] > 1000
