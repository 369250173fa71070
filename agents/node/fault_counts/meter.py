"""Keeps a tally of the packets that each link fault matches on this node.

A test whose fault matches none of its traffic has tested nothing.  The tallies are the evidence
from which ``cluster/faults/misses.py`` decides that; ``FaultTally`` explains their fields.

A packet counts where the fault applies: at the NIC that sends it, or at a pod's veth.  A fault also
stops packets that never get there, because it has made ARP fail or a route disappear.  These are
*stranded*.  Only a client can tell which machine their destination is on, so a tally lists them by
address.  A *watch* is a link fault without an impairment: its tally records the traffic during a
fault of another kind.  The meter changes nothing, sets no timer and draws no random number.
"""

from __future__ import annotations

import copy
from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.agents.node.fault_counts.activity import Activity
from podwire.agents.node.fault_counts.exec_probes import MAX_CONNECTIONS
from podwire.agents.node.fault_counts.flows import FlowLog
from podwire.agents.node.fault_counts.idle_pods import idle_pods
from podwire.agents.node.fault_counts.ownership import Ownership
from podwire.agents.node.fault_counts.tunnels import Tunnels, segments_of
from podwire.emulator.host.control.fault_tallies import DNS_PORT
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import Impairment, machines, to_json
from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.link_impairments import overhead_of
from podwire.emulator.net.stack.packet import TCP, UDP, DropReason, Packet
from podwire.emulator.net.wire import ethernet, ip

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from podwire.agents.node.fault_counts.exec_probes import Connection
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.fault_tallies import FaultTally, NodeTallies
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.faults import LinkFault, Target
    from podwire.emulator.net.stack.devices.underlay import Egress
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Drop

# Destinations of stranded packets in one tally; a node's pods rarely have a tenth as many peers.
MAX_DESTINATIONS: Final = 4096
# The drops of packets that have no way to their destination.
_STRANDING: Final = frozenset(
    (
        *(DropReason.NEIGH_FAILED, DropReason.NEIGH_QUEUE_FULL, DropReason.NO_ROUTE),
        *(DropReason.BLACKHOLE, DropReason.UNREACHABLE, DropReason.NOT_FORWARDING),
    )
)


class Tally:
    """The counts of one fault since the time ``since``."""

    def __init__(
        self,
        fault: LinkFault,
        since: float,
        ownership: Ownership,
        flows: FlowLog,
        activity: Activity,
    ) -> None:
        self.fault = fault
        self.since = since
        self.packets = 0
        self.cluster_packets = 0
        # Only for a fault between machines: the user's stranded packets, by destination.
        self.stranded: Counter[int] = Counter()
        # The part of ``packets`` that may be exec probes', which only their own node recognizes.
        self._remote: Counter[Connection] = Counter()
        self._active_remote: set[Connection] = set()
        # The parts of ``packets`` and ``stranded`` whose path kube-proxy may have left to chance.
        self._lookups: Counter[Connection | None] = Counter()
        self._lookup_count = 0
        self.stranded_lookups: Counter[int] = Counter()
        self._ownership = ownership
        self._chance = fault.impairment.chance
        self._has_activity = False
        self._largest = self._cluster_largest = 0
        self.flows = flows
        self.activity = activity
        self.incidents: dict[str, float] = {}
        self.idle_pods: dict[str, bool] = {}

    @property
    def may_have_missed(self) -> bool:
        """Whether this node alone cannot confirm an effect on the user's traffic."""
        return not self._has_activity or (self.packets - self._lookup_count) * self._chance < 1

    def add(self, count: int, users_packet: Packet | None, size: int = 0) -> None:
        """Count packets that the fault has matched: one of the user's, or else the cluster's."""
        if users_packet is None:
            self.cluster_packets += count
            self._cluster_largest = max(self._cluster_largest, size)
            return
        self.packets += count
        self._largest = max(self._largest, size)
        connection = self._ownership.remote_connection(users_packet)
        if connection and (connection in self._remote or len(self._remote) < MAX_CONNECTIONS):
            self._remote[connection] += count
        else:
            connection = None
        self._classify(count, users_packet, connection)

    def _classify(self, count: int, users_packet: Packet, remote: Connection | None) -> None:
        """Count packets as a DNS lookup, or note that they are more than a connection's upkeep."""
        if _is_lookup(users_packet):
            self._lookups[remote] += count
            self._lookup_count += count
        elif self._has_activity or self.activity.includes(users_packet):
            if remote is None:
                self._has_activity = True
            else:
                self._active_remote.add(remote)

    def add_stranded(self, count: int, users_packet: Packet) -> None:
        """Count packets that never reach a fault on pods, because it has made ARP fail."""
        self.packets += count
        self._classify(count, users_packet, None)

    def copy(self) -> Tally:
        """Return a tally with the same counts."""
        other = copy.copy(self)
        other.stranded = self.stranded.copy()
        other.stranded_lookups = self.stranded_lookups.copy()
        other._lookups = self._lookups.copy()
        return other

    def to_json(self) -> FaultTally:
        """Return the entry in the node's report."""
        return {
            "fault": to_json(self.fault),
            "since": self.since,
            "packets": self.packets,
            "cluster_packets": self.cluster_packets,
            "stranded": {format_ip(dst): count for dst, count in self.stranded.items()},
            "remote": {_name_of(each): count for each, count in self._remote.items()},
            "lookups": {_name_of(each): count for each, count in self._lookups.items()},
            "stranded_lookups": {format_ip(dst): n for dst, n in self.stranded_lookups.items()},
            "has_activity": self._has_activity,
            "active_remote": [*map(_name_of, self._active_remote)],
            "largest": self._largest,
            "cluster_largest": self._cluster_largest,
            "flows": self.flows.to_json(),
            "has_all_flows": self.flows.is_complete,
            "largest_sent": self.flows.largest,
            "incidents": dict(self.incidents),
            "idle_pods": self.idle_pods,
        }


def _name_of(connection: Connection | None) -> str:
    return " ".join(map(str, connection or ()))


def _is_lookup(packet: Packet) -> bool:
    return packet.proto in (TCP, UDP) and DNS_PORT in (packet.sport, packet.dport)


def _size_on_link(packet: Packet) -> int:
    if packet.gso_size:
        return gso.segment_length(packet.data, packet.gso_size)
    return len(packet.data)


class FaultMeter:
    """The ``FaultObserver`` of a node's kernel and of its boundary stack, until ``close``."""

    def __init__(
        self,
        config: NodeConfig,
        kernel: Kernel,
        boundary: Kernel,
        list_pods: Callable[[], Iterable[tuple[str, Sequence[str]]]],
        pod_ranges: Sequence[Prefix],
    ) -> None:
        self._own_machine = machines(config.name)
        self._kernel = kernel
        self._kernels = (kernel, boundary)
        self._tunnels = Tunnels(kernel.root)
        self.ownership = Ownership(kernel, config.topology, pod_ranges, list_pods)
        self._tallies: dict[LinkFault, Tally] = {}
        # The tallies of the faults between machines; those of different owners can share a key.
        self._at_nics: dict[Impairment, list[Tally]] = {}
        for each in self._kernels:
            each.fault_observer = self
            each.drop_listeners.append(self._dropped)

    def close(self) -> None:
        """Stop observing."""
        for each in self._kernels:
            each.fault_observer = None
            each.drop_listeners.remove(self._dropped)

    def apply(self, faults: Iterable[LinkFault], now: float) -> None:
        """Replace the faults; those that remain keep their tallies."""
        self._tallies = {
            each: self._tallies.get(each) or self._new_tally(each, now) for each in faults
        }
        self._at_nics = {}
        for fault, tally in self._tallies.items():
            if not fault.involves_pods:
                self._at_nics.setdefault(fault.explained_impairment, []).append(tally)

    def _new_tally(self, fault: LinkFault, now: float) -> Tally:
        flows = FlowLog(fault, self.ownership, self._targets)
        tally = Tally(fault, now, self.ownership, flows, Activity(self._kernel))
        if fault.impairment == Impairment():  # a watch
            tally.idle_pods = idle_pods(self._kernel.root, self.ownership, with_probes=True)
        return tally

    def report(self) -> NodeTallies:
        """Return the tallies, in which the packets that still wait for ARP are stranded too."""
        tallies = [each.copy() for each in self._tallies.values()]
        kernel, root = self._kernel, self._kernel.root
        for name in kernel.netns_names():
            for packet in kernel.netns(name).neigh.waiting_packets():
                self._strand(packet, tallies)
        if any(each.idle_pods for each in tallies):
            # A request may have been on its way when a watch began.
            idle = idle_pods(root, self.ownership, with_probes=False)
            for tally in tallies:
                tally.idle_pods = {key: has for key, has in tally.idle_pods.items() if key in idle}
        own = (*root.addrs(), *root.addrs(version=6))
        # IPVS puts the addresses of all Services on a dummy device.
        unique = (each for each in own if root.device(each.dev).kind != "dummy")
        addresses = {format_ip(each.ip): "" for each in unique if each.scope == "global"}
        addresses |= {format_ip(address): key for address, key in self.ownership.pods.items()}
        return {
            "tallies": [each.to_json() for each in tallies],
            "addresses": addresses,
            "exec_probes": [*map(_name_of, self.ownership.probes.connections())],
        }

    def at_nic(self, impairments: Sequence[Impairment], item: Egress) -> None:
        """See ``FaultObserver``."""
        tallies = {tally for each in impairments for tally in self._at_nics.get(each, ())}
        if not tallies:
            return
        size = (item.segment_size or len(item.payload)) + overhead_of(item)
        for packet, count in self._tunnels.in_batch(item):
            is_users = packet is not None and self.ownership.is_users(packet)
            for tally in tallies:
                if packet is None or not self._was_counted_on_arrival(tally.fault, packet):
                    tally.add(count, packet if is_users else None, size)

    def _was_counted_on_arrival(self, fault: LinkFault, packet: Packet) -> bool:
        """Return whether this node relays a packet between two links that both have the fault."""
        has_all_links = fault.near == self._own_machine and not fault.far and not fault.one_way
        if not has_all_links or self.ownership.is_local(packet.src):
            return False
        ends = self.ownership.ends_of(packet)
        return ends is None or not any(map(self.ownership.is_local, (ends.client, ends.server)))

    def at_pod(
        self, impairments: Sequence[Impairment], packet: Packet | None, *, is_arriving: bool
    ) -> None:
        """See ``FaultObserver``."""
        applied = self._kernel.pod_impairments
        assert applied is not None
        # Faults in different namespaces can have equal impairments.
        faults = {
            fault
            for fault in applied.faults
            if any(fault.explained_impairment is each for each in impairments)
        }
        contents = [(None, 1)] if packet is None else self._tunnels.in_packet(packet)
        size = 0 if packet is None else _size_on_link(packet)
        for inner, count in contents:
            is_users = inner is not None and self.ownership.is_users(inner)
            for fault in faults & self._tallies.keys():
                if not (is_arriving and inner and self._was_counted_at_sender(fault, inner)):
                    self._tallies[fault].add(count, inner if is_users else None, size)

    def _was_counted_at_sender(self, fault: LinkFault, packet: Packet) -> bool:
        """Return whether a fault with one side applies to both pods of a packet."""
        applied = self._kernel.pod_impairments
        if fault.far or applied is None or (ends := self.ownership.ends_of(packet)) is None:
            return False
        return not any(
            applied.targets(end).isdisjoint(fault.near) for end in (ends.client, ends.server)
        )

    def sent(self, ns: NetNs, data: bytes) -> None:
        """See ``FaultObserver``."""
        # Flows only serve to detect and explain a miss, so a certain effect ends their recording.
        idle = [each for each in self._tallies.values() if each.may_have_missed]
        if not idle or not ip.has_header(data) or ip.is_later_fragment(data):
            return
        packet, ownership = Packet(data), self.ownership
        idle = [
            each
            for each in idle
            if each.activity.includes(packet) or each.flows.completes_handshake(packet)
        ]
        ends = ownership.ends_of(packet) if idle else None
        if ends is None:
            return
        is_probe = ownership.is_exec_probe(ends)
        if not (is_probe or ownership.is_users_connection(ends)):
            return
        is_reply = packet.src != ends.client or (packet.sport not in (0, ends.client_port))
        is_from_host = not is_reply and self._is_for_host(ns, packet)
        for tally in idle:
            tally.flows.add(
                ends,
                packet,
                is_reply=is_reply,
                is_from_host=is_from_host,
                is_probe=is_probe,
            )

    def susceptible(self, incident: str, percent: float) -> None:
        """See ``FaultObserver``."""
        for tally in self._tallies.values():
            tally.incidents[incident] = tally.incidents.get(incident, 0) + percent / 100

    def _is_for_host(self, ns: NetNs, packet: Packet) -> bool:
        """Return whether a user's packet comes from a socket that relays for the host."""
        if ns.kernel is not self._kernel:
            return True
        key = packet.proto, packet.src, packet.dst, packet.sport, packet.dport
        is_of_node = ns is self._kernel.root and packet.proto in (TCP, UDP)
        return is_of_node and not ns.sockets.has_owner(*key)

    def _targets(self, address: int) -> frozenset[Target]:
        applied = self._kernel.pod_impairments
        return frozenset() if applied is None else applied.targets(address)

    def unroutable(self, frame: bytes) -> None:
        """See ``FaultObserver``."""
        data = frame[ethernet.HEADER_LEN :]
        if ip.has_header(data):
            self._strand(Packet(data), self._tallies.values())

    def _dropped(self, drop: Drop, packet: object) -> None:
        if drop.reason in _STRANDING and isinstance(packet, Packet):
            self._strand(packet, self._tallies.values())

    def _strand(self, packet: Packet, tallies: Iterable[Tally]) -> None:
        """Count a packet without a way to its destination, for the faults that lose packets."""
        lossy = [each for each in tallies if each.fault.impairment.loss]
        if not lossy:
            return
        for inner, _ in self._tunnels.in_packet(packet):
            if inner is None or not self.ownership.is_users(inner):
                continue
            count = segments_of(packet)
            of_pods = [each for each in lossy if self._keeps_pods_from_arp(each.fault, inner)]
            for tally in of_pods:
                tally.add_stranded(count, inner)
            # A fault on pods that explains the drop leaves nothing for the faults between machines.
            for tally in () if of_pods else lossy:
                has_room = packet.dst in tally.stranded or len(tally.stranded) < MAX_DESTINATIONS
                if has_room and not tally.fault.involves_pods:
                    tally.stranded[packet.dst] += count
                    if _is_lookup(inner):
                        tally.stranded_lookups[packet.dst] += count

    def _keeps_pods_from_arp(self, fault: LinkFault, packet: Packet) -> bool:
        """Return whether a fault isolates the sender or the receiver of a packet from ARP."""
        applied = self._kernel.pod_impairments
        if applied is None or not fault.involves_pods or fault.far or fault.impairment.port:
            return False
        return any(
            not applied.targets(end).isdisjoint(fault.near) for end in (packet.src, packet.dst)
        )
