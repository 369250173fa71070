"""A speaker on a node's kernel, and a neighbour that advertises routes to it."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from podwire.agents.bird.core.config import (
    DeviceConfig,
    DirectConfig,
    KernelConfig,
    SpeakerConfig,
)
from podwire.agents.bird.core.filters.language import (
    Accept,
    Attr,
    Filter,
    If,
    NextHopIn,
    Set,
)
from podwire.agents.bird.core.messages.capabilities import Capabilities
from podwire.agents.bird.core.net import Net, parse_address
from podwire.agents.bird.netlink import NamespacePort
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.bgp.bgp_speakers import HandPeer, bgp, channel, speaker_config
from tests.support.bgp.prefix_sets import net_in

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs


TUNNEL = Filter(
    (
        If(
            net_in("192.168.0.0/16+"),
            (
                If(
                    NextHopIn((Net.parse("10.10.64.0/20"),)),
                    (Set(Attr.KRT_TUNNEL, ""),),
                    (Set(Attr.KRT_TUNNEL, "tunl0"),),
                ),
                Accept(),
            ),
        ),
        Accept(),
    )
)


KERNEL = KernelConfig(
    learn=True, persist=True, scan_s=2.0, graceful_restart=True, export_filter=TUNNEL
)


DIRECT = DirectConfig(("-cali*", "-kube-ipvs*", "*"))


def node() -> NetNs:
    """kube-0 of the tutorial: eth0 10.10.68.222/20, a default route, tunl0, a pod."""
    kernel = Kernel("kube-0", clock=lambda: 0.0, rng=random.Random(1))
    ns = kernel.root
    for name in ("eth0", "docker0", "cali6edd91665ff"):
        ns.link_add(name, "dummy")
        ns.link_set(name, up=True)
    ns.link_add("tunl0", "ipip", local=0, remote=0)
    ns.link_set("tunl0", up=True)
    ns.addr_add("eth0", parse_ip("10.10.68.222"), 20)
    ns.addr_add("docker0", parse_ip("172.17.0.1"), 16)
    ns.addr_add("tunl0", parse_ip("192.168.145.64"), 32)
    ns.route_replace(Route(Prefix.parse("0.0.0.0/0"), "eth0", parse_ip("10.10.64.1")))
    ns.route_replace(Route(Prefix.parse("192.168.145.65/32"), "cali6edd91665ff"))
    return ns


def config(**changes: object) -> SpeakerConfig:
    peer = bgp("Mesh", "10.10.95.205", passive=True, ipv4=channel())
    settings: dict[str, object] = {
        "kernel": KERNEL,
        "direct": DIRECT,
        "device": DeviceConfig(scan_s=2.0),
        **changes,
    }
    return speaker_config("10.10.68.222", [peer], ["192.168.145.64/26"], **settings)


def attributes(hop: str) -> bytes:
    head = bytes.fromhex("40010100 400200 400304")
    return head + parse_address(hop) + bytes.fromhex("40050400000064")


def neighbor(ns: NetNs, settings: SpeakerConfig | None = None) -> HandPeer:
    peer = HandPeer(settings or config(), neighbor="10.10.95.205", kernel=NamespacePort(ns))
    peer.establish(Capabilities(families=(1,), as4=64512), router_id="10.10.95.205")
    return peer
