"""Sessions over IPv6: their next hops, the kernel protocol and monitoring records."""

from __future__ import annotations

import random

import pytest

from podwire.agents.bird.core.config import DirectConfig, KernelConfig
from podwire.agents.bird.core.filters.language import ACCEPT_ALL
from podwire.agents.bird.core.messages.capabilities import Capabilities
from podwire.agents.bird.core.messages.message import HEADER_SIZE, UPDATE
from podwire.agents.bird.core.messages.update import announcements
from podwire.agents.bird.core.monitoring.bmp import peer_header
from podwire.agents.bird.core.monitoring.mrt import Endpoints, state_record
from podwire.agents.bird.core.net import Afi, Net
from podwire.agents.bird.core.states import State
from podwire.agents.bird.netlink import NamespacePort
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, pack_ip, parse_address
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.bgp.bgp_speakers import HandPeer, bgp, channel, speaker_config
from tests.support.bgp.bgp_updates import AS_PATH, ORIGIN

BLOCK = Net.parse("fd00:b::80/122")


@pytest.mark.parametrize(
    ("multihop", "next_hop", "gateway"),
    [
        (0, "fd00:1::2", "fd00:1::2"),
        (0, "fd00:1::2 fe80::2", "fd00:1::2"),
        (0, "fe80::2", "fe80::2"),
        (0, ":: fe80::2", "fe80::2"),
        (0, "fd00:1::1", None),
        (64, "fd00:1::2", "fd00:1::2"),
        (64, "fd00:1::2 fe80::2", "fe80::2"),
        (64, "fe80::2", None),
    ],
)
def test_the_gateway_of_a_next_hop(multihop: int, next_hop: str, gateway: str | None) -> None:
    ns = Kernel("node", clock=lambda: 0.0, rng=random.Random(1), ipv6=True).root
    ns.link_add("eth0", "underlay")
    ns.link_set("eth0", up=True)
    ns.addr_add("eth0", parse_address("fd00:1::1"), 64, nodad=True)
    session = bgp("peer", "fd00:1::2", peer_as=65001, multihop=multihop, ipv4=None, ipv6=channel())
    config = speaker_config(
        "10.0.0.1",
        [session],
        afi=Afi.IPV6,
        kernel=KernelConfig(export_filter=ACCEPT_ALL),
        direct=DirectConfig(),
    )
    peer = HandPeer(config, neighbor="fd00:1::2", kernel=NamespacePort(ns, 6))
    peer.establish(Capabilities(families=(2,), as4=65001), asn=65001)
    hops = b"".join(pack_ip(parse_address(each)) for each in next_hop.split())
    (update,) = announcements(Afi.IPV6, ORIGIN + AS_PATH, hops, [BLOCK.key], 4096)
    peer.send(UPDATE, update[HEADER_SIZE:])
    # A scan must recognize the route as installed.
    peer.pass_time(61)
    routes = [each for each in ns.routes(version=6) if each.dst == BLOCK.prefix]
    found = [(format_ip(each.gateway or 0), each.dev, each.metric) for each in routes]
    assert found == ([] if gateway is None else [(gateway, "eth0", 1024)])


@pytest.mark.parametrize(
    ("neighbor", "changes", "text"),
    [
        ("fe80::1", {"ipv4": None}, "Link-local neighbors are not emulated"),
        ("::", {"ipv4": None}, "Neighbor must be configured"),
        ("fd00::1", {}, "IPv4 routes over IPv6 need a next hop address"),
        ("fd00::1", {"ipv4": None, "source_address": 1}, "must be of one family"),
    ],
)
def test_sessions_that_cannot_work_are_rejected(
    neighbor: str, changes: dict[str, object], text: str
) -> None:
    with pytest.raises(UsageError, match=text):
        bgp("peer", neighbor, ipv6=channel(), **changes)


def test_monitoring_records_have_the_peers_family() -> None:
    peer, local = parse_address("fd00::2"), parse_address("fd00::1")
    header = peer_header(peer, 65001, 1, 0.0, legacy=False)
    assert (len(header), header[1], header[10:26]) == (42, 0x80, pack_ip(peer))
    record = state_record(0.0, Endpoints(1, 2, peer, local), State.IDLE, State.CONNECT)
    assert record[26:-4] == b"\0\2" + pack_ip(peer) + pack_ip(local)
