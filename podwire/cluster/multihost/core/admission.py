"""Decides which machines and nodes a cluster admits, and their names and addresses.

Each function returns the next roster, or raises UsageError and changes nothing.
"""

from __future__ import annotations

import itertools
import re
from collections import Counter
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.cluster_file import DEFAULT_NODE_COUNT
from podwire.cluster.spec.default_networks import FIRST_NODE_OFFSET
from podwire.cluster.spec.names import SPANNING_ROLES
from podwire.cluster.spec.node_spec import MAX_NODES, check_node_name
from podwire.cluster.spec.plan import (
    MAX_ADDED,
    MAX_JOINED,
    MAX_MACHINES,
    node_host,
    spare_hosts,
)
from podwire.cluster.spec.roster import Member, Roster, RosterNode
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.node_spec import NodeSpec

# A machine's name is a label value and a file name.
_MACHINE_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9.]{0,61}[a-z0-9])?")
_NUMBERED: Final = re.compile(r"(.+-)\d+")


def check_machine_name(name: str) -> None:
    """Raise UsageError if ``name`` cannot be the name of a machine."""
    if not _MACHINE_NAME.fullmatch(name):
        raise UsageError(
            f"{name[:80]!r} is not a valid machine name (lower-case letters, digits, '-' and '.', "
            "at most 63); choose one with --machine"
        )


def find_member(roster: Roster, name: str) -> Member:
    """Return the machine of that name; raises UsageError if there is none."""
    if name not in roster.by_name:
        raise UsageError(f"unknown machine {name!r} (available: {', '.join(roster.by_name)})")
    return roster.by_name[name]


def with_member(roster: Roster, member: Member) -> Roster:
    """Replace the machine of that name, or append a new one."""
    return Roster(roster.revision + 1, tuple({**roster.by_name, member.name: member}.values()))


def without_member(roster: Roster, name: str) -> Roster:
    """Remove a machine with its nodes."""
    if find_member(roster, name) is roster.first:
        raise UsageError(
            f"{name} is the first machine and runs the control plane; '{suggest('down')}' there "
            "ends the cluster"
        )
    return Roster(roster.revision + 1, tuple(each for each in roster.members if each.name != name))


def without_node(roster: Roster, name: str) -> Roster:
    """Remove a node from its machine."""
    nodes = [node.name for node in _nodes(roster) if not node.is_client]
    if name not in nodes:
        raise UsageError(f"unknown node {name!r} (available: {', '.join(nodes)})")
    member = roster.by_node[name]
    remaining = tuple(node for node in member.nodes if node.name != name)
    return with_member(roster, replace(member, nodes=remaining))


def _nodes(roster: Roster) -> Iterator[RosterNode]:
    return (node for member in roster.members for node in member.nodes)


@dataclass(frozen=True, slots=True)
class Admission:
    """The rules of one cluster; ``spec`` is the first machine's."""

    spec: ClusterSpec
    loopback_range: int

    def found(self, first: Member) -> Roster:
        """Return the roster of a new cluster, whose first machine has the nodes of the spec."""
        hosts = self._next_hosts(Roster(0, ()), len(self.spec.machines))
        return Roster(
            1,
            (replace(first, nodes=(*map(self._entry, self.spec.machines, hosts, strict=False),)),),
        )

    def resume(self, roster: Roster, first: Member) -> Roster:
        """Update the first machine after its restart: it keeps its nodes, but not its clients."""
        if first.name != roster.first.name:
            raise UsageError(
                f"--machine: this machine is called {roster.first.name!r} in cluster "
                f"{self.spec.name!r}, and cannot be renamed to {first.name!r}"
            )
        nodes = tuple(node for node in roster.first.nodes if not node.is_client)
        others = with_member(roster, replace(first, nodes=nodes))
        before = {node.name: node.host for node in roster.first.nodes}
        fresh = iter(self._next_hosts(roster, len(self.spec.clients)))
        clients = [
            self._entry(client, before.get(client.name) or next(fresh))
            for client in self.spec.clients
        ]
        taken = {key for node in _nodes(others) for key in (node.name, node.ip)}
        for client in clients:
            if not taken.isdisjoint((client.name, client.ip)):
                raise UsageError(f"clients: a node has the name or address of {client.name}")
        return with_member(roster, replace(first, nodes=(*nodes, *clients)))

    def admit(self, roster: Roster, applicant: Member, count: int | None) -> Roster:
        """Add a machine with ``count`` nodes; one that returns keeps the nodes that it had."""
        check_machine_name(applicant.name)
        if applicant.name == roster.first.name:
            raise UsageError(
                f"{applicant.name!r} is the name of the first machine; choose another with "
                "--machine"
            )
        if (known := roster.by_name.get(applicant.name)) is not None:
            return with_member(roster, replace(applicant, nodes=known.nodes, slot=known.slot))
        count = DEFAULT_NODE_COUNT if count is None else count
        if not 0 <= count <= MAX_NODES:
            raise UsageError(f"--nodes: must be between 0 and {MAX_NODES}, got {count}")
        if len(roster.members) >= MAX_MACHINES:
            raise UsageError(f"a cluster has at most {MAX_MACHINES} machines")
        slots = {member.slot for member in roster.members}
        slot = next(slot for slot in itertools.count() if slot not in slots)
        nodes = self._new_nodes(roster, self._next_hosts(roster, count))
        return with_member(roster, replace(applicant, nodes=nodes, slot=slot))

    def add_node(self, roster: Roster, machine: str, name: str, ip: str) -> Roster:
        """Add a node to a machine; choose its name or address if that is empty."""
        member = find_member(roster, machine)
        if len(member.nodes) >= MAX_NODES:
            raise UsageError(f"a machine has at most {MAX_NODES} nodes")
        used = {node.host for node in member.nodes}
        hosts = [host for host in spare_hosts(self.loopback_range, member.slot) if host not in used]
        if not hosts:
            raise UsageError(
                f"at most {MAX_ADDED} nodes can be added to a machine, because its kubelets' "
                "certificate lists their addresses; join another machine"
            )
        if name:
            check_node_name(name, "name")
            if name in SPANNING_ROLES or name in roster.by_node:
                raise UsageError(f"name: {name!r} is already the name of a node or process")
        if ip:
            self._check_address(roster, ip)
        [node] = self._new_nodes(roster, hosts[:1])
        node = replace(node, name=name or node.name, ip=ip or node.ip)
        return with_member(roster, replace(member, nodes=(*member.nodes, node)))

    def _entry(self, node: NodeSpec, host: str) -> RosterNode:
        """Return a node's roster entry, without the subnets and gateways that are the defaults."""
        segment = self.spec.segment
        usual = (segment.address6(node.ip), segment.cidr6, segment.gateway6)
        is_usual = (node.ip6, node.network6, node.gateway6) == usual
        return RosterNode(
            node.name,
            format_ip(node.ip),
            host,
            node.zone,
            node.is_client,
            node.has_kubelet,
            0 if node.network == self.spec.node_network else node.network.length,
            "" if node.gateway == self.spec.gateway else format_ip(node.gateway),
            "" if is_usual else str(node.address6),
            "" if is_usual else format_ip(node.gateway6),
        )

    def _next_hosts(self, roster: Roster, count: int) -> list[str]:
        """Return free real addresses; gaps that removed nodes left are filled last."""
        used = {node.host for node in _nodes(roster)}
        start = len(used)
        indexes = itertools.chain(range(start, MAX_JOINED), range(min(start, MAX_JOINED)))
        hosts = (node_host(self.loopback_range, index) for index in indexes)
        found = [*itertools.islice((host for host in hosts if host not in used), count)]
        if len(found) < count:
            raise UsageError(f"a cluster has at most {MAX_JOINED} nodes")
        return found

    def _reserved(self, roster: Roster) -> Collection[int]:
        spec = self.spec
        texts = (text for node in _nodes(roster) for text in (node.ip, node.gateway) if text)
        return {spec.gateway, spec.control_plane_ip, spec.etcd_ip, *map(parse_ip, texts)}

    def _clashes(self, roster: Roster, ip: int) -> bool:
        """Return whether the cluster file gave away the IPv6 address that follows from ``ip``."""
        ip6 = self.spec.segment.address6(ip)
        text = f"{format_ip(ip6)}/"
        return bool(ip6) and any(node.ip6.startswith(text) for node in _nodes(roster))

    def _check_address(self, roster: Roster, text: str) -> None:
        ip, network, pool = parse_ip(text), self.spec.node_network, self.spec.balancer_pool
        if not network.network < ip < network.broadcast:
            raise UsageError(f"ip: {text} is not a host address in nodeNetwork {network}")
        if ip in self._reserved(roster) or (pool and ip in pool) or self._clashes(roster, ip):
            raise UsageError(f"ip: {text} is already in use")

    def _new_nodes(self, roster: Roster, hosts: Sequence[str]) -> tuple[RosterNode, ...]:
        """Return a node for each real address, numbered on from the cluster's."""
        if not hosts:
            return ()
        spec, pool = self.spec, self.spec.balancer_pool
        present = [node for node in _nodes(roster) if not node.is_client]
        total = len(present) + len(hosts)
        try:
            spec.network.check_capacity(total)
        except UsageError as error:
            raise UsageError(f"the cluster has no room for {total} nodes: {error}") from None
        if limit := spec.network.size_warning(total):
            raise UsageError(f"the cluster has no room for {total} nodes: {limit}")
        numbered = _NUMBERED.fullmatch(present[0].name) if present else None
        prefix = numbered[1] if numbered else "node-"
        base, reserved = spec.node_network.network + FIRST_NODE_OFFSET, self._reserved(roster)
        end = spec.node_network.broadcast - base
        free = (
            number
            for number in itertools.chain(range(len(present), end), range(min(len(present), end)))
            if f"{prefix}{number}" not in roster.by_node
            and base + number not in reserved
            and not (pool and base + number in pool)
            and not self._clashes(roster, base + number)
        )
        numbers = [*itertools.islice(free, len(hosts))]
        if len(numbers) < len(hosts):
            raise UsageError(
                f"the cluster has no room for {total} nodes: nodeNetwork.cidr {spec.node_network} "
                f"has {len(numbers)} free addresses; create the cluster with a shorter prefix"
            )
        sizes = Counter(node.zone for node in present)
        nodes = []
        for number, host in zip(numbers, hosts, strict=True):
            zone = min(spec.zones.names, key=sizes.__getitem__, default="")
            sizes[zone] += 1
            nodes.append(RosterNode(f"{prefix}{number}", format_ip(base + number), host, zone))
        return tuple(nodes)
