"""Gossip members on the host's real network, for tests with real programs."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import random
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from podwire.agents.gossip.core.keyring import KeyRing
from podwire.agents.gossip.core.membership import PORT, Membership
from podwire.agents.gossip.core.messages import PLAIN_VERSIONS
from podwire.agents.gossip.core.serf.member import SerfMember
from podwire.agents.gossip.node.daemon import GossipDaemon
from podwire.agents.gossip.node.host_sockets import HostSockets
from podwire.agents.gossip.node.known_nodes import Directory
from podwire.agents.gossip.node.serf import SerfTools
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.net.addr import format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterable

    from podwire.agents.gossip.core.events import Event


class HostNetwork:
    """The functions of ``StackNetwork`` that daemons use, on the host's real network."""

    def __init__(self, host: str) -> None:
        self._host = host

    async def create_datagram_endpoint(self, factory: Any, local: tuple[str, int]) -> Any:
        return await asyncio.get_running_loop().create_datagram_endpoint(factory, local_addr=local)

    async def start_server(self, serve: Any, host: str, port: int) -> asyncio.Server:
        return await asyncio.start_server(serve, self._host, port)

    open_connection = staticmethod(asyncio.open_connection)


class CountingDaemon(GossipDaemon):
    """Counts the packets that it receives."""

    heard = 0

    def datagram_received(self, data: bytes, addr: tuple[str | Any, int]) -> None:
        self.heard += 1
        super().datagram_received(data, addr)


@dataclass
class RunningMember:
    """A member and the events that it has reported."""

    member: Any
    daemon: CountingDaemon
    events: list[Event] = field(default_factory=list)

    def do(self, command: str, *args: Any, **options: Any) -> Any:
        """Call a method of the member and send what follows from it."""
        result = getattr(self.member, command)(*args, **options)
        self.daemon.update()
        return result


@contextlib.asynccontextmanager
async def running_member(
    name: str,
    host: str,
    *,
    seeds: Iterable[str],
    serf: bool = True,
    key: bytes | None = None,
    meta: bytes = b"",
) -> AsyncIterator[RunningMember]:
    """Run a member at ``host``; with ``serf`` it serves serf's RPC too."""
    rng = random.Random(name)
    options = {} if serf else {"versions": PLAIN_VERSIONS}
    member = (SerfMember if serf else Membership)(
        name,
        parse_ip(host),
        rng=rng,
        now=asyncio.get_running_loop().time(),
        meta=meta,
        seeds=[(parse_ip(seed), PORT) for seed in seeds],
        keys=None if key is None else KeyRing([key], os.urandom),
        **options,
    )
    network: Any = HostNetwork(host)
    events: list[Event] = []
    tools: list[SerfTools] = []

    def take(event: Event) -> None:
        events.append(event)
        for each in tools:
            each.event(event)

    log = logging.getLogger(name)
    sockets = HostSockets(host)
    daemon = CountingDaemon(
        member, network, Directory(), sockets, log, ip=parse_ip(host), on_event=take
    )
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(daemon.run())]
        if isinstance(member, SerfMember):
            made = SerfTools(
                member,
                RoleEnv(real_clock(), rng, log),
                update=daemon.update,
                address_of=lambda record: record.ip,
                real=lambda ip: ip,
                clients=[format_ip(parse_ip("127.0.0.1")), host],
                on_name_lost=lambda vote: None,
            )
            tools.append(made)
            tasks.append(group.create_task(made.run(network)))
        try:
            yield RunningMember(member, daemon, events)
        finally:
            for task in tasks:
                task.cancel()
