"""The payloads about addresses, as Go 1.19 writes upstream's types."""

from __future__ import annotations

import pytest

from podwire.agents.weave.core.ipam.messages import (
    AcceptedValue,
    AddressRange,
    Entry,
    GossipState,
    NodeClaims,
    NodeId,
    ProposalId,
    RingState,
    emit_range,
    emit_state,
    parse_range,
    parse_state,
)

DEFINITIONS = (
    "45ff810301010b676f73736970537461746501ff8200010401034e6f7701040001094e69636b6e616d65"
    "7301ff840001055061786f7301ff9000010452696e6701ff9200000028ff83040101186d61705b6d6573"
    "682e506565724e616d655d737472696e6701ff84000106010c00001dff8f0401010b476f737369705374"
    "61746501ff900001ff8601ff8800001dff85030102ff8600010201044e616d6501060001035549440106"
    "00000038ff87030102ff88000103010750726f6d69736501ff8a000108416363657074656401ff8a0001"
    "0b416363657074656456616c01ff8c00000030ff890301010a50726f706f73616c494401ff8a00010201"
    "05526f756e64010600010850726f706f73657201ff8600000032ff8b0301010d41636365707465645661"
    "6c756501ff8c000102010556616c756501ff8e0001064f726967696e01ff8a0000001dff8d0201010f5b"
    "5d6d6573682e506565724e616d6501ff8e000106000045ff910301010452696e6701ff92000105010553"
    "746172740106000103456e640106000104506565720106000107456e747269657301ff96000105536565"
    "647301ff8e00000016ff9502010107656e747269657301ff960001ff94000034ff93030102ff94000104"
    "0105546f6b656e010600010450656572010600010756657273696f6e0106000104467265650106000000"
)
ME = NodeId(0x99, 7)
NONE = ProposalId(0, NodeId(0, 0))
FIRST = ProposalId(1, ME)
NICKNAMES = {0x99: "kube-0"}
RING = RingState(
    0x0A200000,
    0x0A300000,
    0x99,
    (Entry(0x0A200000, 0x99, 1, 1048575), Entry(0x0A2C0000, 0x98, 0, 0)),
    (0x99,),
)


@pytest.mark.parametrize(
    ("state", "octets"),
    [
        (GossipState(0, None, None, None), "03ff8200"),
        (GossipState(5, {}, {}, None), "09ff82010a0100010000"),
        (
            GossipState(5, NICKNAMES, {ME: NodeClaims(FIRST, NONE, AcceptedValue((), NONE))}, None),
            "2eff82010a0101ff99066b7562652d30010101ff990107000101010101ff990107000001020000010202"
            "0000000000",
        ),
        (
            GossipState(
                5, NICKNAMES, {ME: NodeClaims(FIRST, FIRST, AcceptedValue((0x99,), FIRST))}, None
            ),
            "40ff82010a0101ff99066b7562652d30010101ff990107000101010101ff99010700000101010101ff99"
            "01070000010101ff990101010101ff9901070000000000",
        ),
        (
            GossipState(5, NICKNAMES, None, RING),
            "42ff82010a0101ff99066b7562652d300201fc0a20000001fc0a30000001ff99010201fc0a20000001ff"
            "99010101fd0fffff0001fc0a2c000001ff98000101ff990000",
        ),
    ],
)
def test_states_are_those_of_go(state: GossipState, octets: str) -> None:
    assert emit_state(state).hex() == DEFINITIONS + octets
    assert parse_state(bytes.fromhex(DEFINITIONS + octets)) == state


def test_requests_for_space_are_those_of_go() -> None:
    octets = (
        "25ff810301010552616e676501ff82000102010553746172740106000103456e6401060000000fff8201"
        "fc0a20000001fc0a30000000"
    )
    asked = AddressRange(0x0A200000, 0x0A300000)
    assert emit_range(asked).hex() == octets
    assert parse_range(bytes.fromhex(octets)) == asked
