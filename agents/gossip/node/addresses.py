"""Follows the addresses of the other nodes, and passes them on to this node's link transport."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.seeds import Seed
from podwire.agents.gossip.core.streams import REMEMBERED
from podwire.agents.gossip.core.tags import NodeTags
from podwire.agents.gossip.node.initial_members import member_address
from podwire.agents.node_base.underlay_map import UnderlayEntry, socket_of
from podwire.emulator.net.addr import format_ip, format_mac, parse_ip
from podwire.emulator.net.topology import mac_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.streams import MemberRecord
    from podwire.agents.gossip.node.initial_members import InitialMembers
    from podwire.agents.pod_network import Machine


class NodeAddresses:
    """The addresses from the cluster's plan, from seeds, and from the members' tags.

    ``member`` returns a member by its name.  ``warn`` takes the subject and the text of a warning.
    """

    def __init__(
        self,
        machine: Machine,
        initial: InitialMembers,
        *,
        member: Callable[[str], MemberRecord | None],
        warn: Callable[[str, str], None],
    ) -> None:
        self._machine = machine
        self._find_nodes = machine.config.find_nodes
        self._shared_host = machine.config.shared_host
        self._member = member
        self._warn = warn
        self._nodes = initial.nodes.copy()
        self.directory = initial.directory.copy()
        self.own = self._nodes.entries[machine.config.name]

    def start(self) -> None:
        """Report the nodes whose addresses are known from the start."""
        self.directory.add(member_address(self.own, self._shared_host), self._machine.config.ip)
        self._machine.nodes_changed(self.others(), [])
        if self._find_nodes is not None:
            self.look_up_seeds()

    def others(self) -> list[UnderlayEntry]:
        """Return the other nodes, whether or not they run."""
        return [node for node in self._nodes.entries.values() if node is not self.own]

    def look_up_seeds(self) -> list[Seed]:
        """Return where this node and the others have last started, and make them reachable."""
        if self._find_nodes is None:
            others = self.others()
        else:
            others = list(self._find_nodes())
            if changed := [node for node in others if not self._is_current(node)]:
                self._put(changed)
        return [
            Seed(node.name, member_address(node, self._shared_host), PORT, node.ip_number)
            for node in (self.own, *others)
        ]

    def _is_current(self, node: UnderlayEntry) -> bool:
        known = self._nodes.entries.get(node.name)
        return (
            known is not None
            and socket_of(known) == socket_of(node)
            and self.directory.emulated(member_address(node, self._shared_host)) == node.ip_number
        )

    def _put(self, nodes: list[UnderlayEntry]) -> None:
        for node in nodes:
            self._nodes.put(node)
            self.directory.add(member_address(node, self._shared_host), node.ip_number)
        self._machine.nodes_changed(nodes, [])

    def learn_sender(self, ip: int) -> None:
        """Make a node that the supervisor has added reachable before it is a member.

        Otherwise its first pings would be answered at a host port, which it may not have.
        """
        config = self._machine.config
        if not config.is_supervised or self.directory.has_node(ip) or config.topology.is_routed:
            return
        if (host := self._machine.real_address(format_ip(ip))) is not None:
            self.directory.add(ip if self._shared_host else parse_ip(host), ip)

    def learn(self, member: MemberRecord) -> None:
        """Take the addresses of a live member, if it is a node."""
        try:
            tags = NodeTags.parse(member.meta)
        except GossipMessageError:
            return
        if tags is None or member.name == self.own.name:
            return
        host = parse_ip(self.own.underlay) if self._shared_host else member.ip
        entry = _entry_of(member.name, host, tags)
        owner = self._owner_of(entry)
        if owner:
            self._warn(entry.ip, f"{member.name} claims {entry.ip}, the address of {owner}")
        elif self._nodes.entries.get(member.name) != entry:
            self._put([entry])

    def _owner_of(self, entry: UnderlayEntry) -> str:
        """Return the name of another node that has the emulated address of ``entry``, or ""."""
        for name in self._nodes.names_at(entry.ip):
            if name != entry.name:
                record = self._member(name)
                # A planned node is about to start, but a seed may have stopped long ago.
                is_planned = record is None and self._find_nodes is None
                if is_planned or (record is not None and record.state not in GONE):
                    return name
        return ""

    def is_other_node(self, name: str) -> bool:
        """Return whether another node has this name."""
        return name in self._nodes.entries and name != self.own.name

    def remove(self, node: UnderlayEntry) -> None:
        """Forget a node that was removed; another one may get its real address."""
        self._nodes.remove(node.name)
        self.directory.remove(node.ip_number)

    def is_node(self, member: MemberRecord) -> bool:
        """Return False for a member outside the emulated network."""
        return self.directory.emulated(member.ip) is not None

    def of_node(self, name: str) -> int:
        """Return the emulated address of a node, or 0 if it is unknown."""
        node = self._nodes.entries.get(name)
        return 0 if node is None else node.ip_number

    def of_member(self, member: MemberRecord) -> int:
        """Return the emulated address of a node, and the real one of other members."""
        if member.state in GONE or self._find_nodes is not None:
            # Another node can have its real address by now.
            with contextlib.suppress(GossipMessageError):
                tags = NodeTags.parse(member.meta)
                if tags is not None:
                    return tags.ip
        return self.directory.emulated(member.ip) or member.ip


@functools.lru_cache(REMEMBERED)
def _entry_of(name: str, ip: int, tags: NodeTags) -> UnderlayEntry:
    """Return the addresses of a node with these tags."""
    return UnderlayEntry(
        name,
        format_ip(tags.ip),
        format_mac(mac_of(tags.ip)),
        format_ip(ip),
        tags.vxlan_port,
        tags.carrier_port,
        ip6=format_ip(tags.ip6) if tags.ip6 else "",
    )
