"""A trace records each packet once, and its steps still have all their fields."""

from __future__ import annotations

import pytest

from podwire.emulator.host.control.node_messages import Step
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.stack.packet import TCP
from podwire.emulator.net.stack.trace import TraceStep
from podwire.emulator.net.step_groups import ungrouped
from podwire.emulator.net.wire import ip
from podwire.emulator.net.wire.dissection.lines import describe_packet
from podwire.emulator.net.wire.tcp import SYN, Tcp


def syn(address: str, ttl: int) -> bytes:
    src = parse_address(address)
    segment = Tcp(40000, 80, 7, 0, SYN, 64240).emit(src, src + 1)
    return ip.build(src, src + 1, TCP, segment, ttl=ttl)


def test_a_step_has_every_field_of_the_control_protocol() -> None:
    (step,) = ungrouped([({}, [{}])])
    assert list(step) == list(Step.__annotations__) == list(TraceStep._fields)


def test_a_step_has_the_fields_of_its_group_but_not_those_of_other_steps() -> None:
    steps = ungrouped([({"ttl": 64}, [{"mtu": 1400}, {}]), ({"ttl": 63}, [{}])])
    assert [(step["ttl"], step["mtu"]) for step in steps] == [(64, 1400), (64, 0), (63, 0)]


@pytest.mark.parametrize("address", ["10.0.0.1", "fd00::1"])
def test_the_hops_of_a_packet_share_one_description(address: str) -> None:
    (shared,) = {ip.without_ttl(syn(address, ttl)) for ttl in range(256)}
    assert describe_packet(shared) == describe_packet(syn(address, 64))


def test_a_wrong_checksum_is_still_described() -> None:
    corrupt = bytearray(syn("10.0.0.1", 64))
    corrupt[10] ^= 1
    assert "bad IPv4 header checksum" in describe_packet(ip.without_ttl(bytes(corrupt)))
