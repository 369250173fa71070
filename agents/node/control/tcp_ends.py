"""Lists and resets the established TCP sockets of a node and its pods, for ``podwire reset``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.base import linux
from podwire.emulator.host.linux.host_link import HostLink
from podwire.emulator.host.linux.real_connections import established, reset
from podwire.emulator.net.addr import IP_MAX, format_ip, is_loopback, parse_address
from podwire.emulator.net.faults import LinkFault, from_json, machine
from podwire.emulator.net.wire import tcp

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_messages import TcpEnd, TcpEnds
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs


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
        }
        for ns, targets in places
        for key in (*ns.sockets.established(), *_real(ns, services))
        if not is_loopback(key[0])
    ]
    return {"ends": ends, "translations": [each for ns, _ in places for each in _translations(ns)]}


def _encoded(key: Iterable[int]) -> list[int | str]:
    return [format_ip(each) if each > IP_MAX else each for each in key]


def _real(ns: NetNs, services: Services) -> list[tuple[int, int, int, int]]:
    if not isinstance(ns.delivery, HostLink):
        return []
    found = services.host_namespaces().find(ns)
    return [] if found is None else established(found.network)


def _translations(ns: NetNs) -> Iterator[list[list[int | str]]]:
    for each in ns.netfilter.conntrack:
        if each.original.proto == tcp.PROTO and each.reply != each.original.inverse():
            ways = (each.original, each.reply)
            yield [_encoded((way.src, way.sport, way.dst, way.dport)) for way in ways]


async def reset_ends(call: Call, kernel: Kernel) -> None:
    """Reset the listed sockets that still exist."""
    real = []
    for end in call.param("ends", list):
        if end["netns"] and end["netns"] not in kernel.netns_names():
            continue
        ns = kernel.netns(end["netns"]) if end["netns"] else kernel.root
        local, port, remote, remote_port = (
            parse_address(each) if isinstance(each, str) else each for each in end["key"]
        )
        key = (local, port, remote, remote_port)
        if (connection := ns.sockets.established().get(key)) is not None:
            connection.abort(linux.ECONNRESET)
        elif isinstance(ns.delivery, HostLink):
            real.append(reset(ns.delivery, key))
    await asyncio.gather(*real)
