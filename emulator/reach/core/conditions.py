"""Reads from a node's firewall which peers and ports a pod's rules can tell apart.

Nothing here decides whether a packet passes: that is left to the probes.  Because the rules are
read and not the policies, every kind of policy that the pod network enforces is covered.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.agents.networkpolicy.core.model import Block
from podwire.emulator.net.stack.netfilter.matches.fields import device_matches
from podwire.emulator.net.stack.netfilter.matches.routes import SetMatch
from podwire.emulator.net.stack.netfilter.matches.transport import MultiportMatch
from podwire.emulator.net.stack.netfilter.sets.members import IP, NET
from podwire.emulator.net.steps import RuleOwner
from podwire.emulator.reach.core.ranges import (
    ALL_ADDRESSES,
    NONE,
    Ranges,
    one_port,
    ports,
    prefix,
    union,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.networkpolicy.core.model import Policy
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import RuleSpec

Direction = Literal["ingress", "egress"]
_PROTOCOLS: Final = {6: "tcp", 17: "udp", 132: "sctp"}


class Condition(NamedTuple):
    """The peers to which a rule can apply, and the sets of ports that it names for them."""

    peers: Ranges
    ports: tuple[Ranges, ...]
    # Whether it names the peers by their addresses, as an ipBlock does.
    is_block: bool


class Side(NamedTuple):
    """The conditions of one direction of a pod, and the names of the chains that contain them."""

    conditions: tuple[Condition, ...] = ()
    chains: frozenset[str] = frozenset()


def whole_blocks(policies: Iterable[Policy], direction: Direction) -> Iterator[Condition]:
    """Yield a condition for each ipBlock 0.0.0.0/0, of which iptables keeps no trace."""
    for rule in (rule for each in policies for rule in each.rules(direction)):
        if any(isinstance(each, Block) and each.cidr == "0.0.0.0/0" for each in rule.peers):
            named = union(
                ports(each.protocol, each.port, each.last or each.port)
                if isinstance(each.port, int)
                else ports(each.protocol)
                for each in rule.ports
            )
            yield Condition(ALL_ADDRESSES, (named,) if named else (), is_block=True)


class Firewall:
    """The rules that one node applies to its pods."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._chains, self._sets = netfilter.made_tables["filter"].present, netfilter.sets
        self._addresses: dict[str, Ranges] = {}

    def side(self, direction: Direction, device: str, address: int) -> Side:
        """Return the side of the pod with ``address`` behind the node's ``device``."""
        conditions: dict[Condition, None] = {}
        # The chain of the device itself has the pod network's rules; policies are below it.
        chains, pending = {"FORWARD"}, [("FORWARD", False)]
        for name, is_policy in pending:
            for rule in self._chains[name].rules:
                spec, devices = rule.spec, (rule.spec.in_dev, rule.spec.out_dev)
                own, other = devices if direction == "egress" else devices[::-1]
                if rule.owner is RuleOwner.KUBE_PROXY or other:
                    continue
                if own and not device_matches(device, own):
                    continue
                if is_policy:
                    conditions |= dict.fromkeys(self._conditions(spec, direction, address))
                if spec.next_chain and spec.next_chain not in chains:
                    chains.add(spec.next_chain)
                    pending.append((spec.next_chain, not own))
        return Side(tuple(conditions), frozenset(chains))

    def _conditions(self, spec: RuleSpec, direction: Direction, own: int) -> Iterator[Condition]:
        is_source = direction == "ingress"
        peers, test = ALL_ADDRESSES, spec.src if is_source else spec.dst
        if test is not None:
            block = prefix(test.network, test.mask.bit_count())
            peers = peers - block if test.inverted else block
        protocol = _PROTOCOLS.get(spec.proto, "")
        named = [ports(protocol)] if protocol else []
        by_peer: dict[int, Ranges] = {}
        for match in spec.matches:
            if isinstance(match, MultiportMatch) and match.side != "sports" and protocol:
                named += (ports(protocol, *each) for each in match.ports)
            elif isinstance(match, SetMatch) and len(match.sources) == 1:
                if match.sources[0] == is_source:
                    members = self._members(match.set_name)
                    peers = peers - members if match.inverted else peers & members
            elif isinstance(match, SetMatch):
                for address, port in self._named_ports(match.set_name):
                    if match.sources[0] == is_source:
                        by_peer[address] = by_peer.get(address, NONE) | port
                    elif address == own:
                        named.append(port)
        if named or peers != ALL_ADDRESSES or test is not None:
            yield Condition(peers, tuple(named), test is not None and not test.inverted)
        for address, port in by_peer.items():
            yield Condition(peers & prefix(address, 32), (port,), is_block=False)

    def _members(self, name: str) -> Ranges:
        if name not in self._addresses:
            found = self._sets.get(name)
            has_lengths = found.dimensions[0] == NET
            members = (prefix(each[0], each[1] if has_lengths else 32) for each in found.members)
            self._addresses[name] = union(members)
        return self._addresses[name]

    def _named_ports(self, name: str) -> Iterator[tuple[int, Ranges]]:
        found = self._sets.get(name)
        assert found.dimensions[0] == IP
        for address, protocol, port in found.members:
            yield address, one_port(_PROTOCOLS[protocol], port)
