"""Packets that a test collects while it does something."""

from __future__ import annotations

import asyncio
import pickle
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.net.wire import ip, pcapng
from podwire.testing.captures import capture
from tests.support.net import bgp_samples
from tests.support.net.tunnel_samples import NODES, TUNNELS

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator

    from podwire import CapturedPacket


class Node:
    """A control socket whose capture runs until it is stopped."""

    is_broken = False
    file = b""

    async def netns(self) -> Any:
        return [{"name": "a", "addresses": ["10.2.0.1"], "devices": ["eth0"]}]

    async def capture(self, *_: str, stop: AsyncIterator[Any]) -> AsyncGenerator[Any]:
        if self.is_broken:
            raise ConnectionError("the node is gone")
        yield {"data": self.file}
        async for _ in stop:
            return


async def captured(data: bytes, linktype: int = pcapng.LINKTYPE_RAW) -> CapturedPacket:
    node = Node()
    node.file = pcapng.interface("eth0", linktype=linktype)
    node.file += pcapng.packet(0, 1.0, data, outbound=True)
    async with capture(node, "10.2.0.1", "eth0") as packets:
        pass
    (packet,) = packets
    return packet


@pytest.mark.parametrize(
    ("tunnel", "outer"),
    [
        ("VXLAN", ("UDP", 99, 7)),
        ("IP in IP", ("IPIP", None, None)),
        ("sleeve", ("UDP", 6783, None)),
    ],
)
async def test_a_packet_has_its_outer_and_inner_headers(tunnel: str, outer: tuple) -> None:
    packet = await captured(TUNNELS[tunnel](bgp_samples.frame(bgp_samples.BLOCK)))
    assert (packet.src, packet.dst) == ("10.9.0.1", "10.9.0.2")
    assert (packet.protocol, packet.dst_port, packet.vni) == outer
    inner = packet.inner
    assert (inner.src, inner.src_port, inner.dst_port) == ("172.17.4.1", 40000, 179)
    assert (inner.protocol, inner.vni, inner.inner) == ("TCP", None, None)
    assert [each.fields["announced"] for each in inner.messages] == [("192.168.0.64/26",)]
    assert packet.messages == inner.messages


async def test_what_an_icmp_error_quotes_is_not_its_own() -> None:
    quoted = TUNNELS["VXLAN"](bgp_samples.frame(bgp_samples.BLOCK))
    packet = await captured(ip.build(*NODES, 1, bytes((3, 3)) + bytes(6) + quoted))
    assert (packet.dst_port, packet.vni, packet.inner, packet.messages) == (None, None, None, ())


async def test_a_decoded_packet_is_a_tuple_of_three_that_can_be_pickled() -> None:
    frame = bgp_samples.frame(bgp_samples.BLOCK)
    packet = await captured(frame, pcapng.LINKTYPE_ETHERNET)
    assert packet.protocol == "TCP"
    copy = pickle.loads(pickle.dumps(packet))
    assert copy == packet == (1.0, frame[14:], True)
    assert [each.kind for each in copy.messages] == ["UPDATE"]


async def test_an_error_of_the_test_is_raised_as_it_is() -> None:
    with pytest.raises(AssertionError, match="no answer"):
        async with capture(Node(), "10.2.0.1", "eth0"):
            raise AssertionError("no answer")


async def test_a_lost_node_aborts_the_capture_with_its_error() -> None:
    node = Node()
    node.is_broken = True
    with pytest.raises(ConnectionError, match="the node is gone"):
        async with capture(node, "10.2.0.1", "eth0"):
            await asyncio.Event().wait()
