"""Cut links: which packets get lost, and what healing leaves."""

from __future__ import annotations

import random

import pytest

from podwire.agents.node.core.cuts import (
    ELSEWHERE,
    Cut,
    format_cuts,
    heal,
    impairment_between,
    parse_cuts,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
from podwire.emulator.net.stack.devices.underlay import Egress
from podwire.emulator.net.stack.packet import Drop, DropReason

MACHINES = ("a", "b", "c", "d", ELSEWHERE)


def broken(*cuts: Cut) -> set[str]:
    """The links on which all packets get lost, as "ab"; a packet elsewhere goes to "-"."""
    return {
        f"{one or '-'}{two or '-'}"
        for one in MACHINES
        for two in MACHINES
        if (loss := impairment_between(cuts, one, two)) is not None and loss.loss == 100
    }


def test_a_cut_breaks_the_links_between_its_groups_only() -> None:
    assert broken(Cut(("a",), ("b",))) == {"ab", "ba"}
    assert broken(Cut(("a",), ("b",), one_way=True)) == {"ab"}
    assert broken(Cut(("a", "b"), ("c", "d"))) == {"ac", "ca", "ad", "da", "bc", "cb", "bd", "db"}


def test_a_group_alone_is_cut_off_from_everything_else() -> None:
    assert broken(Cut(("a", "b", "c"))) == {"ad", "da", "bd", "db", "cd", "dc"} | {
        link for name in "abc" for link in (f"{name}-", f"-{name}")
    }


def test_the_greatest_loss_counts_and_is_named() -> None:
    cuts = (Cut(("a",), ("b",), loss=20), Cut(("a",), ("b", "c"), loss=50, one_way=True))
    assert impairment_between(cuts, "b", "a") == Impairment(
        20, "a ↔ b loses 20 % of packets (podwire heal)"
    )
    assert impairment_between(cuts, "a", "b") == Impairment(
        50, "a → b,c loses 50 % of packets (podwire heal)"
    )
    assert impairment_between(cuts, "a", "a") is None


def test_healing_ends_what_it_names() -> None:
    pair, group, alone = Cut(("a",), ("b",)), Cut(("a", "b"), ("c", "d")), Cut(("d",))
    cuts = (pair, group, alone)
    assert heal(cuts, ["b"]) == (alone,)
    assert heal(cuts, ["d"]) == (pair,)
    assert heal(cuts, ["b"], ["a"]) == (group, alone)
    assert heal(cuts, ["a"], ["c"]) == cuts


def test_cuts_are_the_same_after_writing_and_reading() -> None:
    cuts = (Cut(("a",), ("b", "c"), 30, one_way=True), Cut(("d",)))
    assert parse_cuts(format_cuts(cuts)) == cuts
    for text in ("", "{}x", "[1]", '[{"machines": ["a"]}]'):
        with pytest.raises(UsageError, match="invalid list of link faults"):
            parse_cuts(text)


def packet(source: int, target: int) -> bytes:
    return bytes(12) + source.to_bytes(4, "big") + target.to_bytes(4, "big") + b"...."


def test_behind_the_gateway_the_header_tells_which_machine_a_packet_is_for() -> None:
    gateway, server, node = 1, 2, 3
    cut = Impairment(100, "cut")
    wire = LinkImpairments(
        {server: cut, node: None}, None, random.Random(0), gateway=(gateway, server)
    )
    for neighbour in (gateway, server):
        lost = Egress(neighbour, "carrier", packet(9, server), 0)
        assert wire.carry(lost, 0.0) == Drop(DropReason.LINK_BROKEN, "cut")
        whole = Egress(neighbour, "carrier", packet(9, node), 0)
        assert wire.carry(whole, 0.0) == [(0.0, whole)]
    # A pod's packet, which is sent to its node as it is.
    whole = Egress(node, "carrier", packet(9, server), 0)
    assert wire.carry(whole, 0.0) == [(0.0, whole)]
    back = LinkImpairments({server: cut}, None, random.Random(0), incoming=True)
    assert back.carry(Egress(9, "carrier", packet(server, 9), 0), 0.0) == Drop(
        DropReason.LINK_BROKEN, "cut"
    )
    assert isinstance(back.carry(Egress(9, "carrier", packet(gateway, 9), 0), 0.0), list)


def test_packets_of_a_batch_get_lost_one_by_one() -> None:
    wire = LinkImpairments({3: Impairment(30, "bad")}, None, random.Random(0))
    numbers = b"".join(number.to_bytes(2, "big") for number in range(1000))
    arriving = wire.carry(Egress(3, "vxlan", numbers, 2), 0.0)
    assert isinstance(arriving, list)
    ((_, arrived),) = arriving
    pieces = [arrived.payload[at : at + 2] for at in range(0, len(arrived.payload), 2)]
    assert 650 < len(pieces) < 750
    assert pieces == sorted(pieces)


def test_a_fault_of_one_port_names_the_port() -> None:
    assert str(Cut(("default/a",), ("default/b",), port=80)) == (
        "default/a ↔ default/b (port 80) is cut"
    )
