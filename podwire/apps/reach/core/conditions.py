"""Reads from a node's firewall which peers and ports a pod's rules can tell apart.

Nothing here decides whether a packet passes: that is left to the probes.  Because the rules are
read and not the policies, every kind of policy that the pod network enforces is covered.  For
example, the rule ``-s 10.0.0.0/8 -p tcp --dports 80,443 -j DROP`` in a chain for the pod's ingress
becomes a condition with the peers 10.0.0.0/8 and three sets of ports: all of TCP, 80, and 443.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.agents.networkpolicy.core.model import Block
from podwire.apps.reach.core.ranges import (
    ALL_ADDRESSES,
    ALL_PORTS,
    NONE,
    Ranges,
    one_port,
    ports,
    prefix,
    union,
)
from podwire.emulator.net.stack.netfilter.matches.fields import device_matches
from podwire.emulator.net.stack.netfilter.matches.routes import SetMatch
from podwire.emulator.net.stack.netfilter.matches.transport import MultiportMatch
from podwire.emulator.net.stack.netfilter.sets.members import IP, NET
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.networkpolicy.core.model import Policy, Port
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import RuleSpec

Direction = Literal["ingress", "egress"]
_PROTOCOLS: Final = {6: "tcp", 17: "udp", 132: "sctp"}


class Condition(NamedTuple):
    """The peers to which a rule can apply, and the sets of ports that it names for them."""

    peers: Ranges
    # If the rule names a protocol, the first set has all of its ports.
    ports: tuple[Ranges, ...]
    # Whether it names the peers by their addresses, as an ipBlock does.
    is_block: bool

    def specific_ports(self) -> Ranges:
        """Return the ports that the rule lists, or else those of its protocol, or else all."""
        return union(self.ports[1:] or self.ports) or ALL_PORTS


class Side(NamedTuple):
    """The conditions of one direction of a pod, and the names of the chains that contain them."""

    conditions: tuple[Condition, ...] = ()
    chains: frozenset[str] = frozenset()

    @property
    def has_blocks(self) -> bool:
        """Whether any condition names its peers by their addresses."""
        return any(condition.is_block for condition in self.conditions)


def whole_blocks(policies: Iterable[Policy], direction: Direction) -> Iterator[Condition]:
    """Yield a condition for each ipBlock 0.0.0.0/0, of which iptables keeps no trace."""
    for policy in policies:
        for rule in policy.rules(direction):
            if not any(isinstance(peer, Block) and peer.cidr == "0.0.0.0/0" for peer in rule.peers):
                continue
            named = union(map(_possible_numbers, rule.ports))
            yield Condition(ALL_ADDRESSES, (named,) if named else (), is_block=True)


def _possible_numbers(port: Port) -> Ranges:
    """Return the numbers of a policy's port; a name can stand for any port of its protocol."""
    if isinstance(port.port, int):
        return ports(port.protocol, port.port, port.last or port.port)
    return ports(port.protocol)


class Firewall:
    """The rules that one node applies to its pods."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._chains = netfilter.made_tables["filter"].present
        self._sets = netfilter.sets
        # The members of the IP sets that were read so far; many pods' rules share a set.
        self._addresses: dict[str, Ranges] = {}

    def side(self, direction: Direction, device: str, address: int) -> Side:
        """Return the side of the pod with ``address`` behind the node's ``device``.

        This visits every chain that the pod's packets can reach from FORWARD.  A jump that names
        the pod's device leads to the pod network's own rules.  Policies are in the chains below.
        """
        conditions: dict[Condition, None] = {}  # an ordered set
        visited = {"FORWARD"}
        pending = [("FORWARD", False)]
        for chain, is_policy in pending:  # grows during the loop
            for rule in self._chains[chain].rules:
                spec = rule.spec
                if direction == "egress":
                    pod_device, peer_device = spec.in_dev, spec.out_dev
                else:
                    pod_device, peer_device = spec.out_dev, spec.in_dev
                if rule.owner is RuleOwner.KUBE_PROXY or peer_device:
                    continue
                if pod_device and not device_matches(device, pod_device):
                    continue
                if is_policy:
                    for condition in self._conditions(spec, direction, address):
                        conditions[condition] = None
                if spec.next_chain and spec.next_chain not in visited:
                    visited.add(spec.next_chain)
                    pending.append((spec.next_chain, not pod_device))
        return Side(tuple(conditions), frozenset(visited))

    def _conditions(
        self, spec: RuleSpec, direction: Direction, own_address: int
    ) -> Iterator[Condition]:
        """Yield the conditions of one rule; none if it treats all peers and ports alike."""
        peer_is_source = direction == "ingress"
        peers, is_block = ALL_ADDRESSES, False
        address_test = spec.src if peer_is_source else spec.dst
        if address_test is not None:
            block = prefix(address_test.network, address_test.mask.bit_count())
            is_block = not address_test.inverted
            peers = block if is_block else ALL_ADDRESSES - block

        protocol = _PROTOCOLS.get(spec.proto, "")
        named = [ports(protocol)] if protocol else []
        # A port's name has another number at each peer.
        ports_of_peer: dict[int, Ranges] = {}
        for match in spec.matches:
            if isinstance(match, MultiportMatch) and match.side != "sports" and protocol:
                for first, last in match.ports:
                    named.append(ports(protocol, first, last))
            elif isinstance(match, SetMatch):
                is_about_peer = match.sources[0] == peer_is_source
                has_ports = len(match.sources) > 1
                if has_ports:
                    for address, port in self._named_ports(match.set_name):
                        if is_about_peer:
                            ports_of_peer[address] = ports_of_peer.get(address, NONE) | port
                        elif address == own_address:
                            named.append(port)
                elif is_about_peer:
                    members = self._members(match.set_name)
                    peers = peers - members if match.inverted else peers & members

        if named or peers != ALL_ADDRESSES or address_test is not None:
            yield Condition(peers, tuple(named), is_block)
        for address, port in ports_of_peer.items():
            yield Condition(peers & Ranges.single(address), (port,), is_block=False)

    def _members(self, name: str) -> Ranges:
        """Return the addresses in an IP set of addresses or of prefixes."""
        if name not in self._addresses:
            ip_set = self._sets.get(name)
            if ip_set.dimensions[0] == NET:
                members = [prefix(member[0], length=member[1]) for member in ip_set.members]
            else:
                members = [Ranges.single(member[0]) for member in ip_set.members]
            self._addresses[name] = union(members)
        return self._addresses[name]

    def _named_ports(self, name: str) -> Iterator[tuple[int, Ranges]]:
        """Yield the address and the port of each member of an IP set of such pairs."""
        ip_set = self._sets.get(name)
        assert ip_set.dimensions[0] == IP
        for address, protocol, port in ip_set.members:
            yield address, one_port(_PROTOCOLS[protocol], port)
