"""Decides whether a packet is the user's or the cluster's own.

Both directions of a connection belong to its client, so a response of cluster DNS to a user's pod
is the user's, and that pod's response to a kubelet's probe is the cluster's.  Conntrack supplies
the ends from before NAT.  On a node's own address, the sockets of commands and containers have an
owner, and those of daemons have none.  Only the client's node can recognize an exec probe.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.node.fault_counts.exec_probes import ExecProbes
from podwire.agents.node.fault_counts.tunnels import is_encrypted_traffic
from podwire.emulator.host.control.fault_tallies import SYSTEM_NAMESPACES
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.stack.netfilter.conntrack.connection import (
    is_icmp_error,
    quoted_tuple,
    tuple_of,
)
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP, UDP

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from podwire.agents.node.fault_counts.exec_probes import Connection
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.topology import Topology

# BGP, Weave and gossip.  Gossip probes tunnels from addresses in the pods' range, and a daemon's
# socket inherits an owner if that program's packet has made the daemon reconnect.
_PEER_PORTS: Final = (179, 6783, 7946)
# Those of the API server and etcd, where they share a node's address.
_SERVER_PORTS: Final = (6443, 2379)
# The type and code of echo requests and replies in both IP versions, as conntrack has them.
_ECHO_REQUESTS: Final = (8 << 8, 128 << 8)
_ECHO_REPLIES: Final = (0, 129 << 8)


class Ends(NamedTuple):
    """A connection; ``dialed`` is the server's address before NAT, such as a Service's."""

    proto: int
    client: int
    client_port: int
    server: int
    server_port: int
    dialed: int
    dialed_port: int

    @property
    def connection(self) -> Connection:
        """The fields by which the reports of different nodes refer to it."""
        return self.proto, self.client, self.client_port


class Ownership:
    """What one node knows about the owners of addresses and sockets."""

    def __init__(
        self,
        kernel: Kernel,
        topology: Topology,
        pod_ranges: Sequence[Prefix],
        list_pods: Callable[[], Iterable[tuple[str, Sequence[str]]]],
    ) -> None:
        """``list_pods`` yields the key and the addresses of each pod with a network of its own."""
        self._root = kernel.root
        self.probes = ExecProbes(kernel)
        servers = [*topology.of_kind("server")]
        self._server_addresses = {ip for each in servers for ip in each.addresses}
        hosts = (topology.by_name.get(each.runs_on) for each in servers)
        self._shared_addresses = {ip for each in hosts if each is not None for ip in each.addresses}
        self._pod_ranges = pod_ranges
        self._list_pods = list_pods
        self._pods: dict[int, str] | None = None

    def pods_changed(self) -> None:
        """Forget the addresses of the node's pods."""
        self._pods = None
        self.probes.pods_changed()

    @property
    def pods(self) -> dict[int, str]:
        """The keys of the node's pods, by address."""
        if self._pods is None:
            self._pods = {parse_address(ip): key for key, ips in self._list_pods() for ip in ips}
        return self._pods

    def is_own(self, ip: int) -> bool:
        """Return whether an address is one of the node itself."""
        route = self._root.layer(ip).local.lookup(ip)
        return route is not None

    def is_local(self, ip: int) -> bool:
        """Return whether an address is one of the node or of its pods."""
        return ip in self.pods or self.is_own(ip)

    def ends_of(self, packet: Packet) -> Ends | None:
        """Return the connection of a packet, or of the one that an ICMP error is about."""
        key = quoted_tuple(packet) if is_icmp_error(packet) else tuple_of(packet)
        if key is None:
            return None
        conntrack = self._root.netfilter.conntrack
        if connection := conntrack.peek(key) or conntrack.peek(key.inverse()):
            sent, reply = connection.original, connection.reply
            port = reply.sport if key.proto in (TCP, UDP) else sent.dport
            return Ends(key.proto, sent.src, sent.sport, reply.src, port, sent.dst, sent.dport)
        # Clients use high ports.
        is_reply = key.sport < key.dport if key.proto in (TCP, UDP) else key.dport in _ECHO_REPLIES
        proto, client, server, client_port, port = key.inverse() if is_reply else key
        return Ends(proto, client, client_port, server, port, server, port)

    def is_users(self, packet: Packet) -> bool:
        """Return whether a packet that is not encapsulated is the user's."""
        if is_encrypted_traffic(packet):
            return True
        ends = self.ends_of(packet)
        return ends is not None and self.is_users_connection(ends)

    def is_users_connection(self, ends: Ends) -> bool:
        """Return whether a connection is the user's."""
        return self._is_of_users_program(ends) and not self.is_exec_probe(ends)

    def is_exec_probe(self, ends: Ends) -> bool:
        """Return whether an exec probe on this node has opened a connection."""
        key = ends.proto, ends.client, ends.dialed, ends.client_port, ends.dialed_port
        return self.is_local(ends.client) and self.probes.has_opened(key)

    def remote_connection(self, packet: Packet) -> Connection | None:
        """Return a packet's connection if another node's pod, or its probe, has opened it."""
        ends = self.ends_of(packet)
        if ends is None or self.is_local(ends.client) or not self._is_in_pod_range(ends.client):
            return None
        return ends.connection

    def _is_of_users_program(self, ends: Ends) -> bool:
        proto, client, client_port, server, port, dialed, dialed_port = ends
        if proto in (ICMP, ICMPV6):
            return port in _ECHO_REQUESTS  # no daemon pings
        if client in self.pods:
            return self._is_users_pod(client) or self._is_users_pod(server)
        if port in _PEER_PORTS and server not in self.pods and dialed == server:
            return False
        sockets = self._root.sockets
        if self.is_own(client):
            if proto == TCP and self._is_control_plane(server, port):
                return False  # a command such as kubectl only observes or controls the cluster
            # No daemon calls a Service of pods, but the host's programs do through ``url()``.
            is_from_host = dialed != server and self._is_in_pod_range(server)
            return is_from_host or sockets.has_owner(
                proto, client, dialed, client_port, dialed_port
            )
        if self.is_own(server):
            return sockets.has_owner(proto, server, client, port, client_port)
        return self._is_in_pod_range(client) or self._is_users_pod(server)

    def _is_control_plane(self, ip: int, port: int) -> bool:
        is_shared = ip in self._shared_addresses
        return port in _SERVER_PORTS if is_shared else ip in self._server_addresses

    def _is_users_pod(self, ip: int) -> bool:
        """Return whether an address is a pod's; those on other nodes are taken to be the user's."""
        if key := self.pods.get(ip):
            return key.partition("/")[0] not in SYSTEM_NAMESPACES
        return self._is_in_pod_range(ip) and not self.is_own(ip)

    def _is_in_pod_range(self, ip: int) -> bool:
        return any(ip in each for each in self._pod_ranges)
