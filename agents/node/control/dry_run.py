"""Evaluates iptables rules for an imagined packet, without counters, connections or logs.

The nat table is omitted, as it cannot drop.  So is nftables: only kube-proxy writes its tables.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.rule_text import saved_arguments
from podwire.emulator.net.stack.netfilter.conntrack.connection import (
    STEADY,
    UNTRACKED,
    Connection,
    Tuple,
)
from podwire.emulator.net.stack.netfilter.walk import header_tests
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP, UDP, Packet
from podwire.emulator.net.steps import RuleOwner
from podwire.emulator.net.wire import icmpv4, icmpv6, ip, ipv4, tcp, udp

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.net.stack.netfilter.extension import Predicate
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import Chain, RuleSpec, Table

INCOMING: Final = ("PREROUTING", "INPUT")
OUTGOING: Final = ("OUTPUT", "POSTROUTING")
FORWARDED: Final = ("PREROUTING", "FORWARD", "POSTROUTING")
_DISCOVERY_HOP_LIMIT: Final = 255
_TABLES: Final = ("raw", "mangle", "filter")
# Matches that keep state or need a socket.  They are assumed to let the packet pass.
_UNPREDICTABLE: Final = frozenset(("limit", "statistic", "recent", "owner"))
_LOOK_AT_ADDRESSES: Final = frozenset(("set", "conntrack", "rpfilter"))


class Flow(NamedTuple):
    """The first packet of a connection, or with ``is_reply`` the first one that comes back.

    An ICMP packet is the error "fragmentation needed" or "packet too big".  With ICMPv6, a
    ``dport`` is the type of a message of neighbor discovery instead.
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


class Verdict(NamedTuple):
    """The rule that drops or rejects a packet; without a ``spec``, the policy of the chain."""

    table: str
    chain: str
    spec: RuleSpec | None
    version: int = 4
    owner: RuleOwner = RuleOwner.USER

    @property
    def text(self) -> str:
        """The rule as ``iptables -S`` prints it, with its table unless that is filter."""
        return self._arguments("-A", "DROP")

    @property
    def repair(self) -> str:
        """The command that removes the rule."""
        program = "ip6tables" if self.version == 6 else "iptables"
        return shlex.join((program, *saved_arguments(self._arguments("-D", "ACCEPT"))))

    def _arguments(self, operation: str, policy: str) -> str:
        table = "" if self.table == "filter" else f"-t {self.table} "
        if self.spec is None:
            return f"{table}-P {self.chain} {policy}"
        return f"{table}{operation} {self.chain} {self.spec.save()}"


class _Tests(NamedTuple):
    """The conditions of a rule, divided by whether they depend on the packet's addresses."""

    general: tuple[Predicate, ...]
    addresses: tuple[Predicate, ...]


class DryRun:
    """Evaluates flows against the current rules; it is outdated when they change."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        # ``tables`` would apply kube-proxy's postponed changes.
        made = netfilter.made_tables
        self._tables = [made[name] for name in _TABLES if name in made]
        self._tests: dict[int, _Tests] = {}
        # The address tests that the last walk depended on, with their devices.
        self._decisive: list[tuple[tuple[Predicate, ...], str, str]] = []

    @property
    def depends_on_addresses(self) -> bool:
        """Whether the last verdict could be different for other addresses."""
        return bool(self._decisive)

    def verdict(self, flow: Flow) -> Verdict | None:
        """Return what drops the flow's packet; None if it passes."""
        self._decisive = []
        packet, connection = _packet(flow), _connection(flow)
        for name in flow.chains:
            in_dev = "" if name == "POSTROUTING" else flow.in_dev
            out_dev = "" if name == "PREROUTING" else flow.out_dev
            for table in self._tables:
                if packet.ct is None and table.name != "raw":
                    packet.ct = connection
                if name in table.builtins:
                    chain = table.present[name]
                    found = self._walk(table, chain, packet, in_dev, out_dev)
                    if isinstance(found, Verdict):
                        return found
                    if not found and chain.policy == "DROP":
                        return Verdict(table.name, name, None, self._netfilter.version)
        return None

    def verdicts(
        self, flow: Flow, field: str, addresses: Iterable[int]
    ) -> Iterator[tuple[Verdict, Sequence[int]]]:
        """Yield what drops the flow with each address as its ``src`` or ``dst``.

        Addresses that no rule on the way distinguishes share one walk.
        """
        left = list(addresses)
        while left:
            flow = flow._replace(src=left[0]) if field == "src" else flow._replace(dst=left[0])
            found, same = self.verdict(flow), left
            if self._decisive:
                packet = _packet(flow)
                signatures = [self._signature(packet, flow, field, each) for each in left]
                same = [
                    each for each, s in zip(left, signatures, strict=True) if s == signatures[0]
                ]
            if found is not None:
                yield found, same
            done = set(same)
            left = [each for each in left if each not in done]

    def _signature(self, packet: Packet, flow: Flow, field: str, address: int) -> list[bool]:
        setattr(packet, field, address)
        packet.ct = _connection(flow._replace(src=packet.src, dst=packet.dst))
        return [all(test(packet, i, o) for test in tests) for tests, i, o in self._decisive]

    def _walk(
        self, table: Table, chain: Chain, packet: Packet, in_dev: str, out_dev: str
    ) -> Verdict | bool:
        """Return the rule that drops the packet, or whether a rule accepts it."""
        for rule in chain.rules:
            spec = rule.spec
            if not self._matches(spec, packet, in_dev, out_dev):
                continue
            if spec.jump in ("DROP", "REJECT"):
                return Verdict(table.name, chain.name, spec, self._netfilter.version, rule.owner)
            if spec.jump in ("ACCEPT", "RETURN"):
                return spec.jump == "ACCEPT"
            if spec.next_chain:
                found = self._walk(table, table.present[spec.jump], packet, in_dev, out_dev)
                if found or spec.goto:
                    return found
            elif spec.target is not None and spec.jump == "MARK":
                spec.target.compile(self._netfilter)(packet, in_dev, out_dev)
            elif spec.jump == "NOTRACK" or (spec.jump == "CT" and "--notrack" in spec.save()):
                packet.ct = UNTRACKED
        return False

    def _matches(self, spec: RuleSpec, packet: Packet, in_dev: str, out_dev: str) -> bool:
        tests = self._tests.get(id(spec))
        if tests is None:
            tests = self._tests[id(spec)] = self._compile(spec)
        if not all(test(packet, in_dev, out_dev) for test in tests.general):
            return False
        if tests.addresses:
            self._decisive.append((tests.addresses, in_dev, out_dev))
        return all(test(packet, in_dev, out_dev) for test in tests.addresses)

    def _compile(self, spec: RuleSpec) -> _Tests:
        general = header_tests(spec._replace(src=None, dst=None))
        addresses = header_tests(spec._replace(proto=0, in_dev="", out_dev="", fragment=0))
        for match in spec.matches:
            if match.name in _UNPREDICTABLE:
                if spec.jump not in ("ACCEPT", "RETURN"):
                    general.append(lambda _packet, _in, _out: False)
            elif (test := match.compile(self._netfilter)) is not None:
                is_state = match.name == "conntrack" and match.save().count("--") == 1
                is_state = is_state and "--ctstate" in match.save()
                varies = match.name in _LOOK_AT_ADDRESSES and not is_state
                (addresses if varies else general).append(test)
        return _Tests(tuple(general), tuple(addresses))


def _packet(flow: Flow) -> Packet:
    payload = b""
    if flow.proto == TCP:
        flags = tcp.SYN | tcp.ACK if flow.is_reply else tcp.SYN
        payload = tcp.Tcp(flow.sport, flow.dport, 0, 0, flags, 0).emit(flow.src, flow.dst)
    elif flow.proto == UDP:
        payload = udp.build(flow.src, flow.dst, flow.sport, flow.dport, b"")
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
    connection.status = STEADY if flow.is_reply else 0
    return connection
