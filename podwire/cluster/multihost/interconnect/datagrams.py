"""Carries datagrams between stand-ins, links and this machine's nodes."""

from __future__ import annotations

import asyncio
import functools
import socket
import time
from typing import TYPE_CHECKING, Final

from podwire.cluster.multihost.interconnect.core.envelope import (
    REPLY,
    REQUEST,
    UNDERLAY,
    Envelope,
)
from podwire.cluster.multihost.interconnect.core.services import Service
from podwire.cluster.multihost.interconnect.senders import Senders
from podwire.cluster.multihost.interconnect.shared_ports import bind_shared, receive_shared
from podwire.emulator.net.link import SOURCE_PORTS
from podwire.emulator.net.udp.held_ports import HeldPorts
from podwire.emulator.net.udp.underlay import MAX_RECEIVES_PER_TURN
from podwire.emulator.net.udp.underlay_socket import UnderlaySocket

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.cluster.multihost.interconnect.core.directory import Directory
    from podwire.cluster.multihost.interconnect.core.services import Offer
    from podwire.cluster.multihost.interconnect.mesh import Mesh
    from podwire.cluster.multihost.link.link import Link
    from podwire.emulator.host.sockets import peer_uid
    from podwire.emulator.net.udp.underlay_socket import Batch

    Address = tuple[str, int]

# What is read from one stand-in in one iteration of the loop, so that the others get their turn.
MAX_BYTES_PER_TURN: Final = 256 * 1024
# Programs on other machines that can get replies from UDP host ports; a new one beyond it replaces
# the one that has been idle longest.
MAX_CLIENTS: Final = 256

# Why a datagram is dropped; a link adds its own reasons.
LOST: Final = "the machine is lost"
HELD: Final = "waiting for the cluster's faults"
OTHER_USER: Final = "sent by another user"
NOT_FROM_NODE: Final = "not sent by a node"
UNKNOWN_DESTINATION: Final = "unknown destination"
UNDELIVERABLE: Final = "cannot be delivered"


class Datagrams:
    """The UDP half of an interconnect."""

    def __init__(
        self, mesh: Mesh, directory: Directory, guard: peer_uid.PeerUidCheck, own_host: str
    ) -> None:
        """``own_host`` is an address in the cluster's loopback range that no node has."""
        self._mesh = mesh
        self._directory = directory
        self._guard = guard
        self._own_host = own_host
        self._loop = asyncio.get_running_loop()
        self._senders = Senders()
        # Only this user can send from these ports, so their datagrams need no check.
        self._held = HeldPorts.hold(own_host, SOURCE_PORTS)
        self._trusted_ports = self._held.ports if self._held else range(0)
        # The stand-ins for host ports, which also send the replies.
        self._host_ports: dict[Address, UnderlaySocket] = {}
        # By a remote client's machine and address, and the host port that it sends to: the socket
        # that sends for it here.  The least recently used one comes first.
        self._clients: dict[tuple[str, Address, Address], UnderlaySocket] = {}

    def close(self) -> None:
        self._senders.close()
        if self._held is not None:
            self._held.close()
        for sock in self._clients.values():
            self._close(sock)

    def _close(self, sock: UnderlaySocket | socket.socket) -> None:
        self._loop.remove_reader(sock.fileno())
        sock.close()

    def _drop(self, machine: str, reason: str) -> None:
        if (peer := self._mesh.peers.get(machine)) is not None:
            peer.drops[reason] += 1

    # -- to other machines -------------------------------------------------------------------------

    def stand_in(self, machine: str, service: Service, offer: Offer) -> Callable[[], None]:
        """Bind a stand-in, and return the function that closes it; raises OSError."""
        address = service.address, service.port
        sock = UnderlaySocket(address, offload=service.kind == "underlay")
        check = None
        if offer.is_guarded:
            check = self._guard.senders(*address, offer.what, self._is_node)
        kind = UNDERLAY if service.kind == "underlay" else REQUEST
        self._loop.add_reader(sock.fileno(), self._read, sock, kind, machine, address, check)
        if kind == REQUEST:
            self._host_ports[address] = sock

        def close() -> None:
            self._host_ports.pop(address, None)
            self._close(sock)

        return close

    def _is_node(self, host: str) -> bool:
        return host in self._directory.machine_of

    def _read(
        self,
        sock: UnderlaySocket,
        kind: int,
        machine: str,
        address: Address,
        check: peer_uid.Senders | None,
    ) -> None:
        budget = MAX_BYTES_PER_TURN
        for _ in range(MAX_RECEIVES_PER_TURN):
            batch = sock.receive() if budget > 0 else None
            if batch is None:
                return
            budget -= len(batch.payload)
            self._forward(batch, kind, machine, address, check)

    def stand_in_for_all(self, port: int) -> Callable[[], None]:
        """Like ``stand_in``, for an underlay port of all remote nodes."""
        sock = bind_shared(socket.SOCK_DGRAM, port)
        check = self._guard.senders(self._own_host, port, "the gateway", self._is_node)
        self._loop.add_reader(sock.fileno(), self._read_shared, sock, port, check)
        return functools.partial(self._close, sock)

    def _read_shared(self, sock: socket.socket, port: int, check: peer_uid.Senders | None) -> None:
        budget = MAX_BYTES_PER_TURN
        for _ in range(MAX_RECEIVES_PER_TURN):
            found = receive_shared(sock) if budget > 0 else None
            if found is None:
                return
            host, batch = found
            budget -= len(batch.payload)
            machine = self._directory.machine_of.get(host, "")
            self._forward(batch, UNDERLAY, machine, (host, port), check)

    def _forward(
        self, batch: Batch, kind: int, machine: str, to: Address, check: peer_uid.Senders | None
    ) -> None:
        own, (payload, source, segment_size) = self._mesh.name, batch
        if check and source[1] not in self._trusted_ports and not check.admits(source):
            self._drop(machine, OTHER_USER)
        elif kind == UNDERLAY and self._directory.machine_of.get(source[0]) != own:
            self._drop(machine, NOT_FROM_NODE)
        else:
            envelope = Envelope(kind, source, to, segment_size, "" if kind == UNDERLAY else own)
            self._send(machine, envelope.emit(), payload)

    def _send(self, machine: str, header: bytes, payload: bytes | memoryview) -> None:
        peer = self._mesh.peers.get(machine)
        link = None if peer is None else self._mesh.route(peer)
        if link is None:
            self._drop(machine, LOST)
        elif self._mesh.held_until and time.monotonic() < self._mesh.held_until:
            self._drop(machine, HELD)
        else:
            link.send_datagram(header, payload)

    def _read_replies(self, sock: UnderlaySocket, request: Envelope) -> None:
        machine = request.client_machine
        header = Envelope(REPLY, request.destination, request.source, 0, machine).emit()
        for _ in range(MAX_RECEIVES_PER_TURN):
            if (batch := sock.receive()) is None:
                return
            if batch.source == request.destination:
                self._send(machine, header, batch.payload)

    # -- from other machines -----------------------------------------------------------------------

    def receive(self, link: Link, header: bytes, payload: memoryview) -> None:
        """Deliver or relay a datagram; raises WireError if its header is malformed."""
        envelope = Envelope.parse(header)
        kind, source, destination, segment_size, client_machine = envelope
        mesh, machine_of = self._mesh, self._directory.machine_of
        origin = client_machine if kind == REQUEST else machine_of.get(source[0], "")
        target = client_machine if kind == REPLY else machine_of.get(destination[0], "")
        if origin != link.peer:
            # Only the first machine may relay the datagrams of another one.
            peer = mesh.peers.get(origin)
            if peer is None or mesh.first is None or link.peer != mesh.first.member.name:
                self._drop(link.peer, NOT_FROM_NODE)
                return
            mesh.want_direct(peer)
        try:
            if target != mesh.name:
                if mesh.is_first and target in mesh.peers:
                    self._send(target, header, payload)
                else:
                    self._drop(origin, UNKNOWN_DESTINATION)
            elif kind == UNDERLAY and Service("underlay", *destination) in self._directory.offered:
                self._senders.send(source, destination, payload, segment_size)
            elif kind == REQUEST and Service("udp", *destination) in self._directory.offered:
                self._socket_for(envelope).send(destination, bytes(payload), 0)
            elif kind == REPLY and source in self._host_ports and _is_local(destination):
                self._host_ports[source].send(destination, bytes(payload), 0)
            else:
                self._drop(origin, UNKNOWN_DESTINATION)
        except OSError:
            self._drop(origin, UNDELIVERABLE)

    def _socket_for(self, request: Envelope) -> UnderlaySocket:
        """Return the socket that represents the client of a request; raises OSError."""
        key = request.client_machine, request.source, request.destination
        sock = self._clients.pop(key, None)
        if sock is None:
            if len(self._clients) >= MAX_CLIENTS:
                self._close(self._clients.pop(next(iter(self._clients))))
            host = request.source[0]
            if self._directory.machine_of.get(host) != request.client_machine:
                host = self._own_host
            sock = UnderlaySocket((host, 0), offload=False)
            read = functools.partial(self._read_replies, sock, request)
            self._loop.add_reader(sock.fileno(), read)
        self._clients[key] = sock
        return sock


def _is_local(address: Address) -> bool:
    return address[0].startswith("127.")
