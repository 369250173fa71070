"""The faults that happen once and need no healing: the kinds whose shape is "action"."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.node_base.fault_store import RESPONSE_TIMEOUT_S
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import to_json

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping

    from podwire.emulator.host.control.node_messages import TcpEnd, TcpEnds
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.faults import LinkFault

    Key = tuple[int | str, ...]

# A connection is translated on the client's node, by a load balancer, and on the server's node.
MAX_TRANSLATIONS: Final = 4


class RunningMachines(NamedTuple):
    """The machines that an action can reach; ``addresses`` has the control address of each."""

    action: str
    addresses: Mapping[str, str]
    connector: Connector

    async def call(
        self, names: Iterable[str], method: Callable[[str, NodeClient], Awaitable[None]]
    ) -> None:
        """Run ``method`` concurrently, with the name and a client of each machine."""

        async def call_one(name: str) -> None:
            is_connected = False
            try:
                async with (
                    asyncio.timeout(RESPONSE_TIMEOUT_S),
                    NodeClient(self.addresses[name], self.connector) as client,
                ):
                    is_connected = True
                    await method(name, client)
            except TimeoutError:
                raise PodwireError(f"{self.action}: {name} does not respond") from None
            except (PodwireError, OSError) as error:
                # A machine that is down or goes down has no connections.
                if is_connected and isinstance(error, UsageError):
                    raise

        await asyncio.gather(*map(call_one, names))


class Connection(NamedTuple):
    """An established TCP connection; the end with the lower port is taken to be the server."""

    client: str
    server: str
    port: int


def _near_connections(
    listed: Mapping[str, TcpEnds], has_far: bool
) -> Iterator[list[tuple[str, TcpEnd]]]:
    """Yield the known sockets of each connection of a link, each with its machine.

    Behind NAT, the peer's socket has another key than the inverse of this one.  So the key is
    followed through the nodes' translations until a socket with its inverse is found.
    """
    ends = {(*end["key"],): (name, end) for name, each in listed.items() for end in each["ends"]}
    translated: dict[Key, Key] = {}
    for each in listed.values():
        for original, reply in each["translations"]:
            translated[(*original,)] = _inverse(reply)
            translated[(*reply,)] = _inverse(original)
    seen: set[Key] = set()
    for key, (name, end) in ends.items():
        if not end["is_near"] or key in seen:
            continue
        arriving = key
        for _ in range(MAX_TRANSLATIONS):
            if _inverse(arriving) not in ends:
                arriving = translated.get(arriving, arriving)
        peer = ends.get(_inverse(arriving))
        if has_far and (peer is None or not peer[1]["is_far"]):
            continue
        sockets = [(name, end), *([peer] if peer else ())]
        if all(socket["is_half_open"] for _, socket in sockets):
            continue
        seen.update((*socket["key"],) for _, socket in sockets)
        yield sockets


def select_ends(
    listed: Mapping[str, TcpEnds], has_far: bool
) -> tuple[dict[str, list[TcpEnd]], int]:
    """Return the sockets to reset on each machine, and the number of their connections."""
    chosen: dict[str, list[TcpEnd]] = {}
    connections = [*_near_connections(listed, has_far)]
    for sockets in connections:
        for machine, socket in sockets:
            chosen.setdefault(machine, []).append(socket)
    return chosen, len(connections)


class SilentReset(NamedTuple):
    """The sockets to blackhole on each machine, and the number of their connections."""

    paired: dict[str, list[TcpEnd]]
    # No machine has listed their peers: the host, the control plane, or a node that hangs.
    unpaired: dict[str, list[TcpEnd]]
    connections: int


def plan_silent_reset(listed: Mapping[str, TcpEnds], has_far: bool) -> SilentReset:
    """Select the connections that still work."""
    paired: dict[str, list[TcpEnd]] = {}
    unpaired: dict[str, list[TcpEnd]] = {}
    connections = [*filter(_is_working, _near_connections(listed, has_far))]
    for sockets in connections:
        chosen = paired if len(sockets) == 2 else unpaired
        for machine, socket in sockets:
            chosen.setdefault(machine, []).append(socket)
    return SilentReset(paired, unpaired, len(connections))


def _is_working(sockets: Iterable[tuple[str, TcpEnd]]) -> bool:
    return not any(socket["is_blackholed"] for _, socket in sockets)


def _inverse(key: list[int | str] | Key) -> Key:
    return (*key[2:], *key[:2])


async def reset_connections(
    link: LinkFault, machines: RunningMachines, *, silent: bool = False
) -> int:
    """Reset the TCP connections between two groups of pods or machines, and return their number.

    Each node lists its sockets and its address translations.  With these, the two ends of a
    connection are matched, also through a Service, and each is reset where it is: even a partition
    hides nothing.  With ``silent``, the sockets stay, and lose all later segments.
    """
    listed = await _list_ends(link, machines)
    if silent:
        paired, unpaired, count = plan_silent_reset(listed, bool(link.far))
        await machines.call(
            paired | unpaired,
            lambda name, node: node.blackhole_ends(paired.get(name, []), unpaired.get(name, [])),
        )
        return count
    chosen, count = select_ends(listed, bool(link.far))
    await machines.call(chosen, lambda name, client: client.reset_ends(chosen[name]))
    return count


async def list_connections(link: LinkFault, machines: RunningMachines) -> list[Connection]:
    """Return the connections of a link that have not been reset silently."""
    found = []
    listed = await _list_ends(link, machines)
    for sockets in filter(_is_working, _near_connections(listed, bool(link.far))):
        own, *others = (socket["key"] for _, socket in sockets)
        ends = own[:2], others[0][:2] if others else own[2:]
        (port, server), (_, client) = sorted((int(port), _text_of(ip)) for ip, port in ends)
        found.append(Connection(client, server, port))
    return found


def _text_of(address: int | str) -> str:
    return address if isinstance(address, str) else format_ip(address)


async def _list_ends(link: LinkFault, machines: RunningMachines) -> dict[str, TcpEnds]:
    listed: dict[str, TcpEnds] = {}

    async def list_ends(name: str, client: NodeClient) -> None:
        listed[name] = await client.tcp_ends(to_json(link))

    await machines.call(machines.addresses, list_ends)
    return {name: listed[name] for name in sorted(listed)}


ACTIONS: Final = {"reset": reset_connections}
