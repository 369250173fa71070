"""The configuration that a machine boots with, or that a CNI plugin gives a pod."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.net.addr import is_link_local
from podwire.emulator.net.stack.devices.plain import Veth

if TYPE_CHECKING:
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.records import AddrInfo


class BaselineLink(NamedTuple):
    """A device; ``peer`` is the name of a veth's other end."""

    name: str
    mtu: int
    mac: bytes
    peer: str


class Baseline(NamedTuple):
    """What a namespace should have, apart from the state that daemons maintain."""

    links: tuple[BaselineLink, ...]
    addresses: tuple[AddrInfo, ...]
    routes: tuple[Route, ...]


def baseline_of(ns: NetNs) -> Baseline:
    """Return the present configuration of a namespace, without its link-local IPv6 part."""
    links = []
    for each in ns.devices.values():
        peer = each.peer.name if isinstance(each, Veth) and each.peer is not None else ""
        links.append(BaselineLink(each.name, each.mtu, each.mac, peer))
    addresses = (each for layer in ns.layers() for each in layer.addressing.dump())
    routes = (each for layer in ns.layers() for each in layer.main)
    return Baseline(
        tuple(links),
        tuple(each for each in addresses if each.scope != "host" and not is_link_local(each.ip)),
        tuple(each for each in routes if not is_link_local(each.dst.network)),
    )
