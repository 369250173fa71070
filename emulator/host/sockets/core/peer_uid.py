"""Decides whose connections and datagrams a server without credentials accepts.

All users of a shared host can reach its loopback addresses.  The host reports the owner of the
peer socket, so only the server's owner and root are admitted.  The users of a container's host
reach its address too, and only their source address tells them from the cluster's containers.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, parse_address
from podwire.emulator.net.wire.sock_diag import FIN_WAIT2, LISTEN, SYN_RECV, TIME_WAIT

if TYPE_CHECKING:
    from podwire.emulator.net.wire.sock_diag import Endpoint, SocketRecord

ROOT: Final = 0
PEERS_VARIABLE: Final = "PODWIRE_PEERS"
PUBLISHED_VARIABLE: Final = "PODWIRE_PUBLISHED"
# In these states, Linux replaces a socket without a file by a small record that always has user 0.
_OWNERLESS: Final = (SYN_RECV, FIN_WAIT2, TIME_WAIT)
# Only root binds ports below net.ipv4.ip_unprivileged_port_start.  A kernel's vxlan device has no
# socket at the ports it sends from: its ``srcport`` must be in this range.
FIRST_OPEN_PORT: Final = 1024
# The first port of net.ipv4.ip_local_port_range.  Below are ports that people choose, and so the
# same one at several addresses.
FIRST_SENDING_PORT: Final = 32768
# How long a source of datagrams is remembered.  When its socket is closed, its port could be taken
# by another user; the look-up takes 30 microseconds.
REMEMBER_S: Final = 2.0
# Sources that are remembered; beyond it the oldest is forgotten.  In a cluster of 1000 nodes each
# can hear all others from four ports.
MAX_SOURCES: Final = 4096
# Time between two log lines about the same user at the same server, and how many such pairs are
# remembered: more users than a machine usually has.
REPORT_INTERVAL_S: Final = 60.0
MAX_REPORTED: Final = 256


class PeerAdmission(NamedTuple):
    """The decision about a peer; ``uid`` is its user, or None if the host does not report one."""

    admitted: bool
    uid: int | None = None
    # Why a user's own socket, or a client on another host, is rejected.
    reason: str = ""


def parse_peers(text: str) -> tuple[Prefix, ...] | None:
    """Parse the addresses and prefixes of PODWIRE_PEERS; None if it is empty."""
    try:
        return tuple(map(Prefix.parse_any, text.replace(",", " ").split())) or None
    except UsageError as error:
        raise UsageError(
            f"{PEERS_VARIABLE}: {error}; list IP addresses or prefixes, separated by commas"
        ) from None


def parse_published_ports(text: str) -> frozenset[tuple[str, int]]:
    """Parse PODWIRE_PUBLISHED into pairs of a protocol and a port."""
    ports = set()
    for word in text.replace(",", " ").split():
        found = re.fullmatch(r"([0-9]{1,5})(?:/(tcp|udp))?", word)
        if found is None or not 0 < int(found[1]) < 65536:
            raise UsageError(
                f"{PUBLISHED_VARIABLE}: invalid port {word!r}; list ports such as 30080 or "
                "30053/udp, separated by commas"
            )
        ports.add((found[2] or "tcp", int(found[1])))
    return frozenset(ports)


def authorize_remote(address: str, peers: tuple[Prefix, ...] | None) -> PeerAdmission:
    """Decide on a client on another host; without ``peers``, all are admitted."""
    ip = parse_address(address.partition("%")[0])
    if peers is None or any(ip in prefix for prefix in peers):
        return PeerAdmission(True)
    return PeerAdmission(False, None, f"{PEERS_VARIABLE} does not list its address {address}")


def owner_of(record: SocketRecord | None, *, reports_closed: bool) -> int | None:
    """Return the UID of a socket's owner, or None if it is unknown.

    A closed socket has no inode, and its UID 0 may be a placeholder.  It means root only if the
    kernel ``reports_closed`` sockets' owners, and only until the socket's FIN is acknowledged.
    """
    if record is None:
        return None
    is_known = record.inode or record.uid or (reports_closed and record.state not in _OWNERLESS)
    return record.uid if is_known else None


def authorize_connection(
    record: SocketRecord | None,
    client: Endpoint,
    server: Endpoint,
    owner: int,
    reports_closed: bool,
) -> PeerAdmission:
    """Decide on a connection from what Linux reports about the client's socket.

    Without a connected socket of these addresses, Linux finds one that listens at the client's.
    """
    if record is not None and (
        record.state == LISTEN or record.local != client or record.remote != server
    ):
        record = None
    uid = owner_of(record, reports_closed=reports_closed)
    return PeerAdmission(uid in (ROOT, owner), uid)


def authorize_server(record: SocketRecord | None, owner: int) -> PeerAdmission:
    """Decide on a server from what Linux reports about its listening socket."""
    if record is None or record.state != LISTEN:
        return PeerAdmission(False)
    return PeerAdmission(record.uid in (ROOT, owner), record.uid)


def authorize_sender(
    record: SocketRecord | None, port: int, owner: int, *, is_node: bool, reports_closed: bool
) -> PeerAdmission:
    """Decide on datagrams from ``port`` of an address where Linux finds the socket ``record``.

    A socket can send with any address of its host, but only with its own port.  So a user who has
    the same port elsewhere could pass for the user of ``record``.  The servers of a cluster's nodes
    never send to each other's from their well-known ports: ``is_node`` rejects these.
    """
    if port < FIRST_OPEN_PORT:
        return PeerAdmission(True, ROOT)
    uid = owner_of(record, reports_closed=reports_closed)
    if uid not in (ROOT, owner):
        return PeerAdmission(False, uid)
    if is_node and port < FIRST_SENDING_PORT:
        return PeerAdmission(
            False, uid, f"nodes do not send from port {port}, which other users can also bind"
        )
    return PeerAdmission(True, uid)


class Sources:
    """Remembers for some seconds which sources of datagrams were let in."""

    def __init__(self, limit: int = MAX_SOURCES) -> None:
        self._limit = limit
        # Source → whether it was let in, and until when this holds; the oldest first.
        self._known: dict[tuple[str, int], tuple[bool, float]] = {}

    def find(self, source: tuple[str, int], *, now: float) -> bool | None:
        """Return whether a source was admitted; None if no current decision is cached."""
        found = self._known.get(source)
        return None if found is None or found[1] <= now else found[0]

    def remember(self, source: tuple[str, int], admitted: bool, *, now: float) -> None:
        """Keep a decision."""
        self._known.pop(source, None)
        if len(self._known) >= self._limit:
            del self._known[next(iter(self._known))]
        self._known[source] = admitted, now + REMEMBER_S

    def __len__(self) -> int:
        return len(self._known)


class Reports:
    """Limits the log lines about users who are rejected."""

    def __init__(self) -> None:
        # (server, user) → when it was reported, and how often it was rejected since.
        self._reported: dict[tuple[str, int | None], tuple[float, int]] = {}

    def count(self, what: str, uid: int | None, *, now: float) -> int:
        """Count a rejection; return the number since the last log line if one is due, or 0."""
        key = what, uid
        at, count = self._reported.pop(key, (now - REPORT_INTERVAL_S, 0))
        is_due = now - at >= REPORT_INTERVAL_S
        if len(self._reported) >= MAX_REPORTED:
            del self._reported[next(iter(self._reported))]
        self._reported[key] = (now, 0) if is_due else (at, count + 1)
        return count + 1 if is_due else 0
