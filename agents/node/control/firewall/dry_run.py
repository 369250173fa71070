"""Evaluates only a namespace's iptables rules for an imagined packet; ``walk/`` has all stages.

The nat table is omitted, as it cannot drop.  So is nftables: only kube-proxy writes its tables.
"""

from __future__ import annotations

import functools
import shlex
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.node.control.walk.labels import Labels
from podwire.emulator.host.control.wants import one_command
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.rule_text import REPLIES, accepting, saved_arguments
from podwire.emulator.net.stack.netfilter.conntrack.connection import (
    DST_NAT,
    STEADY,
    UNTRACKED,
    Connection,
    Tuple,
)
from podwire.emulator.net.stack.netfilter.rules import RuleSpec
from podwire.emulator.net.stack.netfilter.walk import Walker
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP, UDP, Packet
from podwire.emulator.net.stack.sandbox import rules_only
from podwire.emulator.net.steps import RuleOwner
from podwire.emulator.net.wire import icmpv4, icmpv6, ip, ipv4, tcp, udp

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Iterator, Sequence

    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import Table
    from podwire.emulator.net.stack.trace import ProbeMtus
    from podwire.emulator.net.steps import Facts, MatchedRule

INCOMING: Final = ("PREROUTING", "INPUT")
OUTGOING: Final = ("OUTPUT", "POSTROUTING")
FORWARDED: Final = ("PREROUTING", "FORWARD", "POSTROUTING")
_DISCOVERY_HOP_LIMIT: Final = 255
_NEW_CONNECTIONS: Final = ("--ctstate NEW", "--state NEW")
_TABLES: Final = ("raw", "mangle", "filter")
# ``blocks_every_peer`` tries at most this many addresses: first a documentation address, which
# rules are unlikely to name, and then examples of the ranges that they do name.
MAX_PEERS: Final = 256
_STRANGERS: Final = {4: parse_address("192.0.2.77"), 6: parse_address("2001:db8:77::77")}


class Flow(NamedTuple):
    """The first packet of a connection, or with ``is_reply`` the first one that comes back.

    An ICMP packet is the error "fragmentation needed" or "packet too big".  With ICMPv6, a
    ``dport`` is the type of a message of neighbor discovery instead.  With ``is_ping``, the
    packet is an echo request or reply.  With ``is_data``, it is a later one of the connection.
    """

    chains: tuple[str, ...]
    proto: int
    src: int
    dst: int
    sport: int
    dport: int
    in_dev: str = ""
    out_dev: str = ""
    is_reply: bool = False
    is_ping: bool = False
    # Whether the client has connected to a Service, whose address is already replaced.
    is_translated: bool = False
    is_data: bool = False

    @property
    def match(self) -> str:
        """The options of a rule for this traffic, whatever its addresses."""
        if self.is_reply or self.is_data:
            return REPLIES
        names = {TCP: "tcp", UDP: "udp"}
        if self.proto in names and self.dport:
            return f"-p {names[self.proto]} --dport {self.dport}"
        return f"-p {names.get(self.proto, self.proto)}"


class BlockingRule(NamedTuple):
    """The rule that drops or rejects a packet; without a ``spec``, the policy of the chain."""

    table: str
    chain: str
    spec: RuleSpec | None
    version: int = 4
    owner: RuleOwner = RuleOwner.USER
    # Whether it is the default deny at the end of an allow list.
    is_default: bool = False
    # The position of a default deny in its chain, from 1; 0 for a policy and for other rules.
    number: int = 0

    @property
    def text(self) -> str:
        """The rule as ``iptables -S`` prints it, with its table unless that is filter."""
        return self._arguments("-A", "DROP")

    @property
    def insertion(self) -> list[str]:
        """The start of a command that adds a rule right before this one."""
        table = () if self.table == "filter" else ("-t", self.table)
        place = ("-I", self.chain, str(self.number)) if self.number else ("-A", self.chain)
        return [self._program, *table, *place]

    @property
    def _program(self) -> str:
        return "ip6tables" if self.version == 6 else "iptables"

    def repair(self, *matches: str) -> str:
        """Return the command that removes the rule, or exempts ``matches`` from a default deny."""
        if not self.is_default:
            return shlex.join((self._program, *saved_arguments(self._arguments("-D", "ACCEPT"))))
        rules = (accepting(self.chain, each) for each in matches)
        return one_command(*(shlex.join((*self.insertion, *each)) for each in rules))

    def _arguments(self, operation: str, policy: str) -> str:
        table = "" if self.table == "filter" else f"-t {self.table} "
        if self.spec is None:
            return f"{table}-P {self.chain} {policy}"
        return f"{table}{operation} {self.chain} {self.spec.save()}"


def default_denials(netfilter: Netfilter) -> Iterator[BlockingRule]:
    """Yield the policies and rules with which users' firewalls drop the rest, or a protocol's."""
    tables = netfilter.made_tables
    for table in (tables[name] for name in _TABLES if name in tables):
        for chain in table.present.values():
            is_usual = table.name == "filter" and chain.name in ("INPUT", "FORWARD")
            if chain.policy == "DROP" and (is_usual or _has_exceptions(table)):
                yield BlockingRule(table.name, chain.name, None, netfilter.version, is_default=True)
            exceptions: list[RuleSpec] = []
            for number, rule in enumerate(chain.rules, 1):
                if rule.owner is not RuleOwner.USER:
                    continue
                if rule.spec.jump in ("ACCEPT", "RETURN"):
                    exceptions.append(rule.spec)
                    continue
                is_last = number == chain.size and not rule.spec.proto and _has_exceptions(table)
                if (exceptions or is_last) and _drops_the_rest(rule.spec, exceptions):
                    found = BlockingRule(table.name, chain.name, rule.spec, netfilter.version)
                    yield found._replace(is_default=True, number=number)


def _drops_the_rest(spec: RuleSpec, exceptions: Sequence[RuleSpec]) -> bool:
    """Whether a rule drops all that the ``exceptions`` before it have left.

    An allow list may be only for new connections, or for the device that its exceptions name.
    """
    if spec.in_dev and any(each.in_dev == spec.in_dev for each in exceptions):
        spec = spec._replace(in_dev="")
    if exceptions:
        conditions = tuple(each for each in spec.matches if each.save() not in _NEW_CONNECTIONS)
        spec = spec._replace(matches=conditions)
    return _drops_everything(spec)


def _drops_everything(spec: RuleSpec) -> bool:
    """Whether a rule drops packets without any condition but their protocol."""
    conditions = tuple(each for each in spec.matches if each.name != "comment")
    general = RuleSpec(proto=spec.proto, jump=spec.jump)
    is_general = spec._replace(matches=conditions, target=None) == general
    return is_general and spec.jump in ("DROP", "REJECT")


def _has_exceptions(table: Table) -> bool:
    """Whether a user accepts some traffic; without that, a drop is a mistake, not a firewall."""
    rules = (rule for chain in table.present.values() for rule in chain.rules)
    return any(e.owner is RuleOwner.USER and e.spec.jump in ("ACCEPT", "RETURN") for e in rules)


class _LastRule:
    """A ``Trace`` that keeps the rule that matched last."""

    def __init__(self) -> None:
        self.rule: MatchedRule | None = None
        self.path_mtus: ProbeMtus = {}

    def step(
        self, netns: str, stage: str, detail: str, packet: Packet, facts: Facts | None = None
    ) -> None:
        self.rule = (facts or {}).get("rule")


class DryRun:
    """Evaluates flows against the current rules; it is outdated when they change."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        # ``tables`` would apply kube-proxy's postponed changes.
        made = netfilter.made_tables
        self._tables = [made[name] for name in _TABLES if name in made]
        self._walker = Walker(netfilter, netfilter.netns)

    @functools.cached_property
    def _labels(self) -> Labels:
        labels = Labels()
        labels.add_firewall(self._netfilter)
        return labels

    @functools.cached_property
    def _default_denials(self) -> list[BlockingRule]:
        return list(default_denials(self._netfilter))

    def verdict(self, flow: Flow) -> BlockingRule | None:
        """Return what drops the flow's packet; None if it passes."""
        last = _LastRule()
        with rules_only(self._netfilter):
            if self._passes(flow, None) or self._passes(flow, last) or last.rule is None:
                return None
        rule, version = last.rule, self._netfilter.version
        where = rule["table"], rule["chain"], rule["number"]
        for each in self._default_denials:
            if (each.table, each.chain, each.number) == where:
                return each
        if not rule["number"]:
            return BlockingRule(rule["table"], rule["chain"], None, version)
        chain = self._netfilter.made_tables[rule["table"]].present[rule["chain"]]
        found = chain.rules[rule["number"] - 1]
        return BlockingRule(rule["table"], chain.name, found.spec, version, found.owner)

    def session_verdicts(
        self, flows: Sequence[Flow], peers: Iterable[int]
    ) -> Iterator[tuple[Flow, BlockingRule, Sequence[int]]]:
        """Yield what drops a session's packets, with the peers; ``flows`` lack their address.

        A firewall can let a connection open and then drop its data, so that is evaluated too, for
        the peers whose first packets all pass.
        """
        remaining = dict.fromkeys(peers)
        for is_data in (False, True):
            addresses = [*remaining]
            for flow in (each._replace(is_data=is_data) for each in flows):
                for verdict, ips in self.verdicts(flow, "src" if flow.in_dev else "dst", addresses):
                    example = (
                        flow._replace(src=ips[0]) if flow.in_dev else flow._replace(dst=ips[0])
                    )
                    yield example, verdict, ips
                    for address in ips:
                        remaining.pop(address, None)

    def verdicts(
        self, flow: Flow, field: str, addresses: Iterable[int]
    ) -> Iterator[tuple[BlockingRule, Sequence[int]]]:
        """Yield what drops the flow with each address as its ``src`` or ``dst``.

        Addresses that no rule distinguishes share one evaluation.
        """
        groups: dict[Hashable, list[int]] = {}
        for address in addresses:
            groups.setdefault(self._labels.of(address), []).append(address)
        found: dict[BlockingRule | None, list[int]] = {}
        for ips in groups.values():
            each = flow._replace(src=ips[0]) if field == "src" else flow._replace(dst=ips[0])
            found.setdefault(self.verdict(each), []).extend(ips)
        return ((verdict, ips) for verdict, ips in found.items() if verdict is not None)

    def blocks_every_peer(self, flow: Flow) -> bool:
        """Report whether the flow is dropped whatever the address of its other end is."""
        version = self._netfilter.version
        peers = [_STRANGERS[version], *self._labels.examples(version)][:MAX_PEERS]
        dropped = self.verdicts(flow, "src" if flow.in_dev else "dst", peers)
        return sum(len(ips) for _, ips in dropped) == len(peers)

    def _passes(self, flow: Flow, trace: _LastRule | None) -> bool:
        packet = _packet(flow)
        packet.trace = trace
        for name in flow.chains:
            in_dev = "" if name == "POSTROUTING" else flow.in_dev
            out_dev = "" if name == "PREROUTING" else flow.out_dev
            for table in self._tables:
                if packet.ct is None and table.name != "raw":
                    packet.ct = _connection(flow)
                chain = table.present[name] if name in table.builtins else None
                if chain and self._walker.run(table, chain, packet, in_dev, out_dev) is not None:
                    return False
        return True


def _packet(flow: Flow) -> Packet:
    payload = b""
    if flow.proto == TCP:
        flags = tcp.SYN | tcp.ACK if flow.is_reply else tcp.SYN
        flags, body = (tcp.PSH | tcp.ACK, b"data") if flow.is_data else (flags, b"")
        payload = tcp.Tcp(flow.sport, flow.dport, 0, 0, flags, 0, body).emit(flow.src, flow.dst)
    elif flow.proto == UDP:
        payload = udp.build(flow.src, flow.dst, flow.sport, flow.dport, b"")
    elif flow.is_ping and flow.proto == ICMP:
        kind = icmpv4.ECHO_REPLY if flow.is_reply else icmpv4.ECHO_REQUEST
        payload = icmpv4.error(kind, 0, b"").emit()
    elif flow.is_ping:
        kind = icmpv6.ECHO_REPLY if flow.is_reply else icmpv6.ECHO_REQUEST
        payload = icmpv6.emit(icmpv4.error(kind, 0, b""), flow.src, flow.dst)
    elif flow.proto == ICMP:
        payload = icmpv4.error(icmpv4.UNREACHABLE, icmpv4.FRAG_NEEDED, b"").emit()
    elif flow.proto == ICMPV6:
        message = icmpv4.error(flow.dport or icmpv6.PACKET_TOO_BIG, 0, b"")
        payload = icmpv6.emit(message, flow.src, flow.dst)
    is_discovery = flow.proto == ICMPV6 and bool(flow.dport)
    ttl = _DISCOVERY_HOP_LIMIT if is_discovery else ipv4.DEFAULT_TTL
    data = ip.build(flow.src, flow.dst, flow.proto, payload, ttl=ttl)
    packet = Packet(data, in_dev=flow.in_dev)
    packet.ct = UNTRACKED if is_discovery else None
    packet.ct_reply = flow.is_reply
    return packet


def _connection(flow: Flow) -> Connection:
    """Return the flow's connection, which is in no table."""
    key = Tuple(flow.proto, flow.src, flow.dst, flow.sport, flow.dport)
    connection = Connection(key.inverse() if flow.is_reply else key)
    connection.status = STEADY if flow.is_reply or flow.is_data else 0
    if flow.is_translated:
        connection.status |= DST_NAT
    return connection
