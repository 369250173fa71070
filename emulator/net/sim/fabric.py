"""The network between simulated hosts: their sockets, and the link faults between them."""

from __future__ import annotations

import asyncio
import itertools
from collections import defaultdict
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.net.faults import Impairment, LinkFault, impairments, machine, machines
from podwire.emulator.net.sim.datagram import SimDatagramTransport
from podwire.emulator.net.sim.host import SimHost, current_host
from podwire.emulator.net.sim.server import SimServer
from podwire.emulator.net.sim.stream import SimStreamTransport, connect_pair
from podwire.emulator.net.stack.devices.impairment import ImpairedLink, traverse
from podwire.emulator.net.stack.packet import Drop

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable

    from podwire.emulator.net.sim.loop import SimLoop
    from podwire.emulator.net.sim.trace import EventTrace

# Linux sends SYNs at 0, 1, 3, 7, 15, 31, 63 s and gives up after 127 s (tcp_syn_retries 6).
SYN_WAITS_S = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0)
# An address without an ARP reply: three tries of one second.
ARP_FAILS_AFTER_S = 3.0
# Linux' ephemeral ports.
EPHEMERAL_PORTS = range(32768, 61000)
# The datagrams that wait for a paused host; more are lost, as with a full socket buffer.
MAX_WAITING_DATAGRAMS = 4096
_ANY = ("0.0.0.0", "::", "")
_LOOPBACK = ("127.0.0.1", "localhost", "::1")


@dataclass(frozen=True, slots=True)
class LinkQuality:
    """One direction between two hosts; the probabilities apply to datagrams only."""

    latency_s: float = 0.0002
    jitter_s: float = 0.0
    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0

    def impairment(self) -> Impairment:
        """Return the same in the terms of faults, whose jitter is symmetric."""
        return Impairment(
            loss=self.loss * 100,
            delay_s=self.latency_s + self.jitter_s / 2,
            jitter_s=self.jitter_s / 2,
            duplicate=self.duplicate * 100,
            reorder=self.reorder * 100,
        )


@dataclass(slots=True)
class Sent:
    """Packets and their octets, with the headers of IP and of TCP or UDP."""

    octets: int = 0
    packets: int = 0

    def add(self, octets: int, packets: int = 1) -> None:
        """Count packets."""
        self.octets += octets
        self.packets += packets


class Fabric:
    """Hosts, the quality of each link, partitions."""

    def __init__(self, loop: SimLoop, rng: random.Random, trace: EventTrace) -> None:
        self.loop = loop
        self.rng = rng
        self.trace = trace
        self.default = LinkQuality()
        self._hosts: dict[str, SimHost] = {}
        self._by_address: dict[str, SimHost] = {}
        self._quality: dict[tuple[str, str], LinkQuality] = {}
        self._partitions: list[LinkFault] = []
        self._faults: tuple[LinkFault, ...] = ()
        # The paused hosts, each with the calls that deliver or send its waiting datagrams.
        self._paused: dict[SimHost, list[Callable[[], None]]] = {}
        # The streams with data for or from a paused host, including closed streams.
        self._waiting_streams: dict[SimStreamTransport, None] = {}
        self._servers: dict[tuple[str, int], SimServer] = {}
        self._datagram: dict[tuple[str, int], SimDatagramTransport] = {}
        self._streams: dict[SimStreamTransport, None] = {}
        # The connection attempts that wait to send another SYN, with their two hosts.
        self._connecting: dict[asyncio.Event, tuple[SimHost, SimHost]] = {}
        self._next_port: dict[str, int] = {}
        # The TCP address that represents each path of a unix socket.
        self.unix_sockets: dict[str, tuple[str, int]] = {}
        # What each host has sent through sockets of the fabric, as packets of a real network.
        self.sent: dict[str, Sent] = defaultdict(Sent)

    # Hosts and links

    def find(self, name: str) -> SimHost:
        """The host of that name; KeyError."""
        return self._hosts[name]

    def host(self, name: str, *addresses: str) -> SimHost:
        """Add a machine; UsageError if its name or an address is taken."""
        if name in self._hosts:
            raise UsageError(f"host {name!r} already exists")
        for address in addresses:
            if address in self._by_address:
                owner = self._by_address[address].name
                raise UsageError(f"address {address} already belongs to {owner!r}")
        host = SimHost(self, name, addresses)
        self._hosts[name] = host
        for address in addresses:
            self._by_address[address] = host
        return host

    def remove(self, host: SimHost) -> None:
        """Free the name, addresses and unix sockets of a machine that is powered off."""
        if self._hosts.get(host.name) is not host:
            return
        del self._hosts[host.name]
        host.is_removed = True
        self.unpause(host)
        for address in host.addresses:
            del self._by_address[address]
        sockets = self.unix_sockets.items()
        self.unix_sockets = {path: at for path, at in sockets if at[0] not in host.addresses}

    def set_quality(self, one: SimHost, other: SimHost, quality: LinkQuality) -> None:
        """Set both directions between two hosts."""
        self._quality[one.name, other.name] = self._quality[other.name, one.name] = quality

    def quality(self, source: SimHost, destination: SimHost) -> LinkQuality:
        """The quality of one direction; a host reaches itself immediately."""
        if source is destination:
            return LinkQuality(latency_s=0.0)
        return self._quality.get((source.name, destination.name), self.default)

    def partition(self, ones: Iterable[SimHost], others: Iterable[SimHost]) -> None:
        """Add a ``LinkFault`` between two groups: streams hold their bytes, datagrams are lost."""
        near, far = ([host.name for host in side] for side in (ones, others))
        if far:
            self._partitions.append(LinkFault(machines(*near), machines(*far)))
        for one, other in itertools.product(near, far):
            self.trace.record("partition", one, other)
        self._check_peers()

    def heal(self) -> None:
        """End all partitions; streams send the bytes they held."""
        self._partitions.clear()
        self.trace.record("heal")
        self.set_faults(self._faults)

    def set_faults(self, faults: tuple[LinkFault, ...]) -> None:
        """Replace the faults that model failed hosts; ``heal`` leaves them."""
        self._faults = faults
        for stream in list(self._streams):
            stream.kick()
        self._check_peers()

    def pause(self, host: SimHost) -> None:
        """Make all data to and from a host wait, as for a process that is stopped."""
        self._paused.setdefault(host, [])

    def unpause(self, host: SimHost) -> None:
        """Deliver the data that has waited for a host, in its order."""
        if host not in self._paused:
            return
        for call in self._paused.pop(host):
            self.loop.call_soon(call, context=host.context.copy())
        waiting, self._waiting_streams = self._waiting_streams, {}
        for stream in waiting:
            stream.kick()

    def defers(self, stream: SimStreamTransport) -> bool:
        """Return whether a stream must wait for a paused host; ``unpause`` then kicks it."""
        here, there = stream.host, stream.peer_host
        if here is there or not (here in self._paused or there in self._paused):
            return False
        self._waiting_streams[stream] = None
        return True

    def _defer(self, host: SimHost, call: Callable[[], None]) -> None:
        if len(waiting := self._paused[host]) < MAX_WAITING_DATAGRAMS:
            waiting.append(call)

    def _check_peers(self) -> None:
        for stream in self._streams:
            stream.check_peer()

    def resume(self, host: SimHost) -> None:
        """Let the peers of a machine notice immediately that its fault has ended.

        Connections that it or its peers have lost are reset, and waiting SYNs are sent again.
        """
        for stream in list(self._streams):
            stream.reset_if_orphaned(host)
        for retry, ends in self._connecting.items():
            if host in ends:
                retry.set()

    def _impairments(self, source: SimHost, destination: SimHost) -> tuple[Impairment, ...]:
        if source is destination or not (self._partitions or self._faults):
            return ()
        faults = (*self._partitions, *self._faults)
        return impairments(faults, machine(source.name), machine(destination.name))

    def latency_s(self, source: SimHost, destination: SimHost) -> float:
        """Return the one-way latency of a stream."""
        added_s = sum(each.delay_s for each in self._impairments(source, destination))
        return (
            self.quality(source, destination).latency_s
            + added_s
            + self._jitter_s(source, destination)
        )

    def _jitter_s(self, source: SimHost, destination: SimHost) -> float:
        return self.loop.jitter.link_s(source.name, destination.name, self.loop.time())

    def is_reachable(self, source: SimHost, destination: SimHost) -> bool:
        """Return whether a packet that is sent now can arrive."""
        is_up = source.is_up and destination.is_up
        return is_up and all(each.loss < 100 for each in self._impairments(source, destination))

    def disconnect(self, host: SimHost) -> None:
        """Power a machine off: its sockets are gone, and its peers get no packet."""
        self.trace.record("down", host.name)
        self._unbind(host)
        for stream in self._streams_of(host):
            stream.vanish()
        for stream in self._streams:
            if not stream.peer_host.is_up:
                stream.check_peer()

    def reset(self, host: SimHost) -> None:
        """Reset all connections of a machine, as its kernel does for programs that were killed."""
        for stream in self._streams_of(host):
            stream.abort()

    def close_sockets(self, host: SimHost) -> None:
        """Close the sockets that a machine's exited processes left open, as its kernel does."""
        self.trace.record("stopped", host.name)
        self._unbind(host)
        for stream in self._streams_of(host):
            stream.close()

    def _unbind(self, host: SimHost) -> None:
        for key, server in list(self._servers.items()):
            if server.host is host:
                del self._servers[key]
        for address, endpoint in list(self._datagram.items()):
            if endpoint.host is host:
                del self._datagram[address]

    def _streams_of(self, host: SimHost) -> list[SimStreamTransport]:
        return [stream for stream in self._streams if stream.host is host]

    def resolve(self, name: str) -> str:
        """An address of a host name or literal; OSError as getaddrinfo's for unknown names."""
        if name in self._hosts:
            return self._hosts[name].address
        if name in _LOOPBACK:
            return self._here().address
        if name in self._by_address or name.replace(".", "").isdigit():
            return name
        message = f"Name or service not known: {name}"
        if current_host.get() is None:
            # Not with ``add_note``: HTTP clients keep only the message of this error.
            message += " (this code runs in no pod; use cluster.call() or cluster.session())"
        raise OSError(-2, message)

    def _here(self) -> SimHost:
        host = current_host.get()
        if host is None:
            # The test's own code runs on a dedicated machine.
            host = self._hosts.get("observer") or self.host("observer", "192.0.2.1")
        if not host.is_up:
            raise linux.error(linux.ENETDOWN)
        return host

    def _ephemeral(self, address: str, used: dict[tuple[str, int], Any]) -> int:
        for _ in EPHEMERAL_PORTS:
            port = self._next_port.get(address, EPHEMERAL_PORTS.start)
            following = port + 1
            self._next_port[address] = (
                following if following in EPHEMERAL_PORTS else EPHEMERAL_PORTS.start
            )
            if (address, port) not in used:
                return port
        raise linux.error(linux.EADDRNOTAVAIL)

    # Streams

    async def connect(
        self, factory: Callable[[], Any], name: str, port: int, local: str = "", syn: object = None
    ) -> tuple[SimStreamTransport, Any]:
        """Connect as Linux does: refused immediately, or ETIMEDOUT after 127 s of silence.

        ``syn`` represents the client's IP and TCP options, for ``SimServer.admits``.
        """
        here, address = self._here(), self.resolve(name)
        there = self._by_address.get(address)
        if there is None:
            await asyncio.sleep(ARP_FAILS_AFTER_S)
            raise linux.error(linux.EHOSTUNREACH, f"Connect call failed ('{address}', {port})")
        for wait_s in SYN_WAITS_S:
            if self.is_reachable(here, there):
                latency_s = self.latency_s(here, there)
                await asyncio.sleep(latency_s)
                server = self._servers.get((address, port))
                admits = None if server is None else server.admits
                is_admitted = admits is None or admits(local or here.address, syn)
                if is_admitted and self.is_reachable(here, there):
                    return await self._handshake(factory, here, there, local, address, port)
            await self._until_next_syn(here, there, wait_s)
        raise linux.error(linux.ETIMEDOUT, f"Connect call failed ('{address}', {port})")

    async def _until_next_syn(self, here: SimHost, there: SimHost, wait_s: float) -> None:
        retry = asyncio.Event()
        self._connecting[retry] = (here, there)
        try:
            await wait_for_event(retry, wait_s)
        finally:
            del self._connecting[retry]

    async def _handshake(
        self,
        factory: Callable[[], Any],
        here: SimHost,
        there: SimHost,
        local: str,
        address: str,
        port: int,
    ) -> tuple[SimStreamTransport, Any]:
        server = self._servers.get((address, port))
        verdict = "accept" if server is not None else "refuse"
        self.trace.record("connect", here.name, there.name, port, verdict)
        back_s = self.latency_s(there, here)
        if server is None:
            await asyncio.sleep(back_s)
            raise linux.error(linux.ECONNREFUSED, f"Connect call failed ('{address}', {port})")
        source = (local or here.address, self._ephemeral(here.address, {}))
        protocol = factory()
        client, accepted = connect_pair(self, here, source, server, (address, port))
        self._streams[client] = self._streams[accepted] = None
        server.accept(accepted)
        await asyncio.sleep(back_s)
        client.start(protocol)
        return client, protocol

    def forget_stream(self, stream: SimStreamTransport) -> None:
        """Record that this endpoint of a connection has closed."""
        self._streams.pop(stream, None)

    def listen(self, hosts: list[str | None], port: int) -> SimServer:
        """Listen on addresses of the current host; EADDRINUSE as on Linux."""
        here = self._here()
        addresses: list[str] = []
        for name in hosts:
            if name is None or name in _ANY:
                addresses += here.addresses
                continue
            address = self.resolve(name)
            if address not in here.addresses:
                raise linux.error(linux.EADDRNOTAVAIL, f"{here.name} has no address {address}")
            addresses.append(address)
        if not port:
            port = self._ephemeral(here.address, self._servers)
        server = SimServer(self, here, tuple((address, port) for address in addresses))
        for key in server.addresses:
            if key in self._servers:
                raise linux.error(linux.EADDRINUSE, f"address already in use: {key[0]}:{key[1]}")
        for key in server.addresses:
            self._servers[key] = server
        return server

    def close_server(self, server: SimServer) -> None:
        """Stop listening."""
        for key in server.addresses:
            if self._servers.get(key) is server:
                del self._servers[key]

    # Datagrams

    def open_datagram(
        self,
        factory: Callable[[], Any],
        local: tuple[str, int] | None,
        remote: tuple[str, int] | None,
    ) -> tuple[SimDatagramTransport, Any]:
        """Bind a UDP socket on the current host."""
        here = self._here()
        name, port = (local[0], int(local[1])) if local is not None else ("", 0)
        wildcard = name in _ANY
        address = here.address if wildcard else self.resolve(name)
        if address not in here.addresses:
            raise linux.error(linux.EADDRNOTAVAIL, f"{here.name} has no address {address}")
        if not port:
            port = self._ephemeral(address, self._datagram)
        keys = tuple((a, port) for a in (here.addresses if wildcard else (address,)))
        if any(key in self._datagram for key in keys):
            raise linux.error(linux.EADDRINUSE, f"address already in use: {address}:{port}")
        peer = (self.resolve(remote[0]), int(remote[1])) if remote is not None else None
        transport = SimDatagramTransport(self, here, keys, peer)
        for key in keys:
            self._datagram[key] = transport
        protocol = factory()
        transport.start(protocol)
        return transport, protocol

    def close_datagram(self, transport: SimDatagramTransport) -> None:
        """Unbind."""
        for key in transport.addresses:
            if self._datagram.get(key) is transport:
                del self._datagram[key]

    def datagram_at(self, address: tuple[str, int]) -> SimDatagramTransport | None:
        """The socket bound to an address."""
        return self._datagram.get(address)

    def send(
        self,
        source: SimHost,
        destination_ip: str,
        size: int,
        kind: str,
        deliver: Callable[[SimHost], None],
    ) -> None:
        """Send one datagram: draw loss and delay, and call ``deliver(host)`` on arrival."""
        there = self._by_address.get(destination_ip)
        if not source.is_up:
            return
        if there is None or not self.is_reachable(source, there):
            self.trace.record(kind, source.name, destination_ip, size, "unreachable")
            return
        if source in self._paused:
            self._defer(source, partial(self.send, source, destination_ip, size, kind, deliver))
            return
        path = (*self._impairments(source, there), self.quality(source, there).impairment())
        arriving = traverse([ImpairedLink(each, self.rng) for each in path], b"", 0.0, size)
        copies = [] if isinstance(arriving, Drop) else arriving
        self.trace.record(kind, source.name, there.name, size, len(copies))
        jitter_s = self._jitter_s(source, there)
        for delay_s, _ in copies:
            self.loop.call_later(
                delay_s + jitter_s, self._arrive, there, deliver, context=there.context.copy()
            )

    def _arrive(self, there: SimHost, deliver: Callable[[SimHost], None]) -> None:
        if there in self._paused:
            self._defer(there, partial(self._arrive, there, deliver))
        elif there.is_up:
            deliver(there)
