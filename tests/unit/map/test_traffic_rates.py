"""The smoothed rates of the flows on the map."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.evidence import Evidence
from podwire.emulator.net.topology import Address, Interface, Machine, Topology
from podwire.map.core.traffic import Traffic

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Conversation

NIC = Interface("eth0", bytes(6), 1500, (Address.parse("10.0.0.1/24"),), "lan")
EVIDENCE = Evidence(topology=Topology((Machine("node-0", "node", (NIC,)),)))


def conversation(drops: int) -> Conversation:
    return {
        "protocol": "tcp",
        "client": "10.0.0.1",
        "address": "192.0.2.1",
        "server": "192.0.2.1",
        "port": 80,
        "packets": 100,
        "bytes": 10_000,
        "drops": drops,
        "replies": 1,
        "refused": 0,
        "abandoned": 0,
    }


def test_the_drop_rate_of_a_busy_flow_is_cleared_10_seconds_after_its_last_drop() -> None:
    traffic = Traffic(0)
    dropping = []
    for second in range(1, 30):
        drops = 50 if second in (1, 6) else 0
        traffic.update(EVIDENCE, {"node-0": [conversation(drops)]}, second)
        (flow,) = traffic.flows()
        assert flow.packets_per_s > 0
        if flow.drops_per_s:
            dropping.append(second)
    assert dropping == [*range(1, 6 + 10)]


def unanswered_seconds(replies: dict[int, int]) -> list[int]:
    """Return when a flow counts as unanswered, given the replies in each second with packets."""
    traffic, found = Traffic(0), []
    for second in range(1, 10):
        reported = [{**conversation(0), "replies": replies[second]}] if second in replies else []
        traffic.update(EVIDENCE, {"node-0": reported}, second)
        found += [second for each in traffic.flows() if each.is_unanswered]
    return found


def test_a_flow_is_unanswered_from_its_retransmissions_until_a_reply() -> None:
    assert unanswered_seconds({1: 0, 2: 0, 4: 0, 8: 1}) == [4, 5, 6, 7]


def test_the_last_acknowledgment_of_an_idle_connection_needs_no_reply() -> None:
    assert unanswered_seconds({1: 50, 2: 0}) == []
