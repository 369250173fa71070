"""Real tshark judges the dissector, on generated frames and on captures of the pod networks."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

import pytest

from podwire.cli.capture import wireshark_options
from podwire.emulator.net.wire import ethernet, ip, pcapng
from tests.support.net import tshark
from tests.support.net.random_frames import RandomFrames

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = tshark.needs_tshark


def capture_file(frames) -> bytes:
    blocks = (pcapng.packet(0, 0, frame, outbound=True) for frame in frames)
    return pcapng.section_header() + pcapng.interface("eth0") + b"".join(blocks)


def test_each_field_of_generated_frames_has_tsharks_value() -> None:
    source = RandomFrames(1)
    assert tshark.compare(capture_file(source.frame() for _ in range(600))) == tshark.FIELDS


def case(network: str, fields: set[str], kinds: set[str], **options):
    """A cluster, with some of the fields and messages that a capture of it must have."""
    cluster = pytest.mark.podwire(
        network=network,
        nodes=2,
        dns=False,
        time="virtual",
        seed=1,
        control_traffic="emulated",
        **options,
    )
    return pytest.param(fields, kinds, marks=cluster, id=network)


@pytest.mark.asyncio
@pytest.mark.thorough("flannel")
@pytest.mark.parametrize(
    ("fields", "kinds"),
    [
        case("flannel", {"vxlan.vni", "icmp.seq"}, set()),
        case(
            "calico",
            {"bgp.nlri_prefix", "bgp.mp_reach_nlri_ipv6_prefix", "icmp.seq"},
            {"OPEN", "UPDATE", "KEEPALIVE"},
            ip_family="dual",
        ),
        case("gossip", {"icmp.seq"}, {"alive", "sync", "member"}),
        case("weave", {"udp.length"}, {"handshake", "features", "heartbeat", "topology", "IPAM"}),
    ],
)
async def test_a_capture_of_a_joining_node_has_tsharks_values(
    podwire_cluster: Cluster, fields: set[str], kinds: set[str]
) -> None:
    cluster = podwire_cluster
    async with cluster.capture("node-0") as packets:
        async with cluster.session(pod="far", node=await cluster.add_node()):
            for address in (await cluster.get("pod/far"))["status"]["podIPs"]:
                ping = functools.partial(cluster.trace, "node-0", address["ip"])
                await cluster.until(ping, lambda trace: trace.delivered)
        await cluster.until(lambda: {m.kind for p in packets for m in p.messages}, kinds.issubset)
    mac = bytes.fromhex("020000000001")
    frames = (ethernet.Frame(mac, mac, ip.ethertype_of(p.data), p.data).emit() for p in packets)
    assert fields <= tshark.compare(capture_file(frames), *wireshark_options([8472], []).split())
