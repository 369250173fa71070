"""Lists and resets the established TCP sockets of a node and its pods, for ``podwire reset``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.base import linux
from podwire.emulator.host.linux.host_link import HostLink
from podwire.emulator.host.linux.real_connections import established, half_open, reset
from podwire.emulator.net.addr import IP_MAX, format_ip, is_loopback, parse_address
from podwire.emulator.net.faults import LinkFault, from_json, machine
from podwire.emulator.net.stack.sock.blackhole import Blackhole
from podwire.emulator.net.stack.sock.tcp_state import SYN_RECEIVED
from podwire.emulator.net.wire import tcp

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_messages import TcpEnd, TcpEnds
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.connections import Key
    from podwire.emulator.net.stack.sock.tcp import TcpConnection


def list_ends(call: Call, name: str, kernel: Kernel, services: Services) -> TcpEnds:
    """Return all sockets, each with the sides of a link that it belongs to."""
    (link,) = from_json([call.param("link", dict)])
    assert isinstance(link, LinkFault)
    kernel.expose(kernel.root)
    places = [(kernel.root, machine(name))]
    for worker in () if services.kubelet is None else services.kubelet.workers.values():
        if worker.sandbox is not None and not worker.pod.host_network:
            own = (each for each in link.targets if services.faults.matches(each, worker.pod.obj))
            places.append((kernel.netns(worker.sandbox.ns.name), machine(name).union(own)))
    ends: list[TcpEnd] = [
        {
            "netns": "" if ns is kernel.root else ns.name,
            "key": _encoded(key),
            "is_near": not targets.isdisjoint(link.near),
            "is_far": not targets.isdisjoint(link.far),
            "is_blackholed": is_blackholed,
            "is_half_open": is_half_open,
        }
        for ns, targets in places
        for key, is_blackholed, is_half_open in _sockets(ns, services)
        if not is_loopback(key[0])
    ]
    return {"ends": ends, "translations": [each for ns, _ in places for each in _translations(ns)]}


def _encoded(key: Iterable[int]) -> list[int | str]:
    return [format_ip(each) if each > IP_MAX else each for each in key]


def _sockets(ns: NetNs, services: Services) -> Iterator[tuple[Key, bool, bool]]:
    """Yield the emulated and the real sockets, with whether each is blackholed and half-open."""
    for key, connection in _emulated(ns).items():
        yield key, connection.blackhole is not None, connection.state is SYN_RECEIVED
    if isinstance(ns.delivery, HostLink) and (found := services.host_namespaces().find(ns)):
        # In this order, a socket whose handshake has just ended is not missed.
        opening = dict.fromkeys(half_open(found.network), True)
        for key, is_half_open in (
            opening | dict.fromkeys(established(found.network), False)
        ).items():
            yield key, ns.delivery.is_blackholed(key), is_half_open


def _emulated(ns: NetNs) -> dict[Key, TcpConnection]:
    return ns.sockets.established() | ns.sockets.half_open()


def _translations(ns: NetNs) -> Iterator[list[list[int | str]]]:
    for each in ns.netfilter.conntrack:
        if each.original.proto == tcp.PROTO and each.reply != each.original.inverse():
            ways = (each.original, each.reply)
            yield [_encoded((way.src, way.sport, way.dst, way.dport)) for way in ways]


def _find(ends: Iterable[TcpEnd], kernel: Kernel) -> Iterator[tuple[Key, TcpConnection | HostLink]]:
    """Yield the emulated sockets that still exist, and the links to the real ones."""
    names = {"", *kernel.netns_names()}
    emulated: dict[NetNs, dict[Key, TcpConnection]] = {}
    for end in ends:
        if end["netns"] not in names:
            continue
        ns = kernel.netns(end["netns"]) if end["netns"] else kernel.root
        local, port, remote, remote_port = (
            parse_address(each) if isinstance(each, str) else each for each in end["key"]
        )
        key = (local, port, remote, remote_port)
        if ns not in emulated:
            emulated[ns] = _emulated(ns)
        if key in emulated[ns]:
            yield key, emulated[ns][key]
        elif isinstance(ns.delivery, HostLink):
            yield key, ns.delivery


async def reset_ends(call: Call, kernel: Kernel) -> None:
    """Reset the listed sockets that still exist."""
    real = []
    for key, found in _find(call.param("ends", list), kernel):
        if isinstance(found, HostLink):
            real.append(reset(found, key))
        else:
            found.abort(linux.ECONNRESET)
    await asyncio.gather(*real)


def blackhole_ends(call: Call, kernel: Kernel) -> None:
    """Drop all later segments of the listed sockets, without notifying their programs."""
    paired, unpaired = call.param("paired", list), call.param("unpaired", list)
    # A paired socket's peer drops the other direction; an unpaired socket has to drop both.
    for ends, blackhole in ((paired, Blackhole.INPUT), (unpaired, Blackhole.BOTH)):
        for key, found in _find(ends, kernel):
            if isinstance(found, HostLink):
                found.blackhole(key, blackhole)
            else:
                found.blackhole = blackhole
