"""The link transport: what carries the packets of a machine's NIC to the other machines.

``udp/underlay.py`` implements it with real sockets and ``sim/segment.py`` in virtual time.  Both
run the machine's kernel, drive the same ``LinkDevice`` and address peers by host and port.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.sharing import shared
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, MutableSequence

    from podwire.emulator.net.stack.devices.underlay import GsoPacket

VXLAN_PORT: Final = 8472  # the Linux kernel's default, not IANA's 4789
CARRIER_PORT: Final = 8473  # the raw IP tunnel port
# Ports that VXLAN is sent from, so that flows differ in their outer source port (RFC 7348 section
# 5) as on a real network.  Each costs a socket, and its own entries in the flow cache.
SOURCE_PORTS: Final = 4

Address = tuple[str, int]


class Peer(NamedTuple):
    """Another machine: its emulated address, and the underlay addresses of its two ports."""

    ip: int
    vxlan: Address
    carrier: Address


@shared
def _peer(ip: int, host: str, vxlan_port: int, carrier_port: int) -> Peer:
    return Peer(ip, (host, vxlan_port), (host, carrier_port))


class LinkCounters(NamedTuple):
    """Datagrams sent, received and dropped."""

    sent: int
    received: int
    send_drops: int  # the kernel's buffer and our queue were full, or the send failed
    unknown_peer_sent: int  # no peer is set for the destination
    unknown_peer_received: int  # from a host that is not a peer
    last_error: str
    refused: int = 0  # from sockets of other users


class LinkDevice(Protocol):
    """The emulated NIC, or the switch in front of it; see ``stack/devices/underlay.py``."""

    # Set by the transport.
    takes_gso: Callable[[int], bool]
    send_now: Callable[[Any], bool]

    @property
    def egress(self) -> MutableSequence[Any]:
        """The ``Egress`` and ``GsoPacket`` items to send; the transport clears the list."""

    def receive_vxlan(
        self, src_ip: int, src_port: int, payload: bytes, segment_size: int
    ) -> None: ...

    def receive_carrier(self, payload: bytes, segment_size: int, src_ip: int) -> None: ...

    def receive_gso(self, src_ip: int, item: GsoPacket) -> None: ...

    def peer_set(self, ip: int, mac: bytes) -> None: ...

    def peer_del(self, ip: int) -> None: ...


class LinkTransport(Protocol):
    """Runs a machine's kernel and exchanges the packets of its ``LinkDevice`` with its peers."""

    async def start(self) -> None:
        """Bind the ports and start the kernel; raise OSError if a port is in use."""

    async def close(self) -> None:
        """Stop the kernel's timers and release the ports."""

    @property
    def vxlan_port(self) -> int:
        """The port that receives VXLAN."""

    @property
    def carrier_port(self) -> int:
        """The raw IP tunnel port."""

    @property
    def source_ports(self) -> tuple[int, int]:
        """The first and last source port of VXLAN: a vxlan device's ``srcport``."""

    def counters(self) -> LinkCounters:
        """Return a snapshot of the counters."""

    def flush(self) -> None:
        """Send the kernel's pending packets immediately."""

    def set_peer(
        self, ip: int, host: str, vxlan_port: int, carrier_port: int, *, mac: bytes | None = None
    ) -> None:
        """Add or replace a peer; see ``PeerTable``."""

    def del_peer(self, ip: int) -> None:
        """Remove a peer, if it exists."""

    def peers(self) -> tuple[Peer, ...]:
        """Return the peers in the order in which they were set."""


class PeerTable:
    """The base class of both transports: the peers, by emulated and by underlay address."""

    def __init__(
        self,
        device: LinkDevice,
        shared_host: bool,
        on_unknown_source: Callable[[Address, bytes], None] | None,
    ) -> None:
        """``shared_host`` means that all machines have one underlay host and differ in their ports.

        ``on_unknown_source(source, payload)`` is called for a datagram on the raw IP tunnel port
        from a host that is not a peer.  The datagram is dropped unless it calls ``set_peer``.
        """
        self._device = device
        self._shared = shared_host
        self._on_unknown_source = on_unknown_source
        self._peers: dict[int, Peer] = {}
        # A peer's emulated address by the source of its datagrams: its host or, if hosts are
        # shared, each of its two ports.
        self._origins: dict[str | Address, int] = {}
        self._unknown_sent = 0
        self._unknown_received = 0

    def set_peer(
        self,
        ip: int,
        host: str,
        vxlan_port: int = VXLAN_PORT,
        carrier_port: int = CARRIER_PORT,
        *,
        mac: bytes | None = None,
    ) -> None:
        """Set the underlay address and ports of the machine with the emulated address ``ip``.

        ``mac`` is the permanent address of its NIC.  Raise UsageError if another peer has that
        host (or port, if hosts are shared): VXLAN's source port does not identify the sender.
        """
        peer = _peer(ip, host, vxlan_port, carrier_port)
        origins = self._origins_of(peer)
        for origin in origins:
            known = self._origins.get(origin)
            if known is not None and known != ip:
                raise UsageError(
                    f"underlay host {host} already belongs to {format_ip(known)}, not to "
                    f"{format_ip(ip)}: every node needs a separate underlay address"
                )
        if ip in self._peers:
            self.del_peer(ip)
        for origin in origins:
            self._origins[origin] = ip
        self._peers[ip] = peer
        if mac is not None:
            self._device.peer_set(ip, mac)

    def del_peer(self, ip: int) -> None:
        """Remove a peer, if it exists."""
        peer = self._peers.pop(ip, None)
        if peer is not None:
            for origin in self._origins_of(peer):
                del self._origins[origin]
            self._device.peer_del(ip)

    def peers(self) -> tuple[Peer, ...]:
        """Return the peers in the order in which they were set."""
        return tuple(self._peers.values())

    def _origins_of(self, peer: Peer) -> tuple[str | Address, ...]:
        return tuple({peer.vxlan, peer.carrier}) if self._shared else (peer.vxlan[0],)

    def _discover(self, source: Address, payload: bytes) -> int | None:
        """Return the sender of a datagram from an unknown source, if the owner adds it now."""
        if self._on_unknown_source is not None:
            self._on_unknown_source(source, payload)
        return self._origins.get(source if self._shared else source[0])
