"""Compile chains to closures and walk packets through them.

A chain of many rules is indexed: rules that name one destination address, or one destination port,
are tried only for packets that have it.  A rule that cannot match would not have counted either,
so the counters are those of a walk over every rule.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.kernel_log import WARNING
from podwire.emulator.net.stack.netfilter.extension import (
    ACCEPT_VERDICT,
    READS_ADDRESSES,
    READS_DPORT,
    READS_SEGMENT,
    Action,
    PacketVerdict,
    Predicate,
)
from podwire.emulator.net.stack.netfilter.matches.fields import CommentMatch, device_matches
from podwire.emulator.net.stack.netfilter.matches.transport import TcpMatch, UdpMatch
from podwire.emulator.net.stack.netfilter.rules import (
    Rule,
    RuleSpec,
)
from podwire.emulator.net.stack.netfilter.targets.plain import MarkTarget
from podwire.emulator.net.stack.packet import Drop, DropReason, Packet
from podwire.emulator.net.steps import ChainNote, DropOrigin, RuleOwner
from podwire.emulator.net.wire import ipv4

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.netfilter.extension import RuleEnvironment
    from podwire.emulator.net.stack.netfilter.rules import (
        Chain,
        Change,
        NetworkTest,
        Table,
    )
    from podwire.emulator.net.steps import Facts

# Below this many rules a plain walk is faster than the index.
INDEX_MIN_RULES = 8
# Merged rule lists kept a chain: one for each (address, port) pair that occurs in its rules and in
# traffic.  Scans over all ports of all addresses must not fill the memory.
MAX_MERGED: Final = 4096

# TRACE logs with all details: sequence numbers, options and the user.
_TRACE_FLAGS: Final = 15

CONTINUE, VERDICT, JUMP, GOTO, ACTION = range(5)
_DESCENDS: Final = (JUMP, GOTO)


class CompiledRule:
    """A rule ready to run.  ``kind`` selects whether ``verdict``, ``chain`` or ``action`` applies.

    ``order`` grows along the chain.  ``reads`` is the largest ``Match.reads`` of the rule; its
    first ``general_tests`` tests read only addresses.
    """

    __slots__ = (
        "action",
        "chain",
        "general_tests",
        "kind",
        "order",
        "reads",
        "rule",
        "table_name",
        "tests",
        "verdict",
    )

    def __init__(self, rule: Rule, order: float, table_name: str) -> None:
        self.rule = rule
        self.order = order
        self.table_name = table_name
        self.tests: tuple[Predicate, ...] = ()
        self.reads = READS_ADDRESSES
        self.general_tests = 0
        self.kind = CONTINUE
        self.verdict: PacketVerdict | None = None
        self.chain: Chain | None = None
        self.action: Action | None = None


class CompiledChain:
    """The rules of a chain in order, and the index over them."""

    __slots__ = ("_by_dst", "_by_port", "_indexed", "_merged", "_other", "name", "rules")

    def __init__(self, name: str, rules: list[CompiledRule]) -> None:
        self.name = name
        self.rules = rules
        self._indexed = len(rules) >= INDEX_MIN_RULES
        self._by_dst: dict[int, list[CompiledRule]] = {}
        self._by_port: dict[int, list[CompiledRule]] = {}
        self._other: list[CompiledRule] = []
        self._merged: dict[tuple[int | None, int | None], list[CompiledRule]] = {}
        if self._indexed:
            for rule in rules:
                self._index(rule)

    def text(self, entry: CompiledRule, notes: Mapping[str, ChainNote]) -> str:
        """Name a rule as drops and traces do, with the note on its chain."""
        body = entry.rule.text
        note = notes.get(f"{entry.table_name} {self.name}")
        place = f"{self.name} rule {self.rules.index(entry) + 1}" + (
            f" ({note.text})" if note else ""
        )
        return f"{entry.table_name} {place}: -A {self.name} {body}".rstrip()

    def _index(self, entry: CompiledRule) -> None:
        self._bucket(entry.rule.spec).append(entry)

    def _bucket(self, spec: RuleSpec) -> list[CompiledRule]:
        """The part of the index that a rule belongs to."""
        if spec.dst is not None and spec.dst.is_host and not spec.dst.inverted:
            return self._by_dst.setdefault(spec.dst.network, [])
        for match in spec.matches:
            if isinstance(match, TcpMatch | UdpMatch) and match.dport.exact is not None:
                return self._by_port.setdefault(match.dport.exact, [])
        return self._other

    def edit(self, changes: list[Change], compile_rule: Callable[[Rule], CompiledRule]) -> bool:
        """Make the changes of the chain here, too; False if the chain must be recompiled."""
        if not self._indexed:
            return False
        self._merged.clear()
        rules = self.rules
        for index, old, new in changes:
            if old is not None:
                gone = rules.pop(index)
                self._bucket(gone.rule.spec).remove(gone)
            if new is not None:
                try:
                    entry = compile_rule(new)
                except KeyError:  # a later change removed the rule, and the chain that it jumps to
                    return False
                before = rules[index - 1].order if index else 0.0
                after = rules[index].order if index < len(rules) else before + 2
                entry.order = (before + after) / 2
                if not before < entry.order < after:
                    return False
                rules.insert(index, entry)
                self._index(entry)
        return True

    @property
    def skips_by_port(self) -> bool:
        """Whether ``candidates`` depends on the destination port."""
        return bool(self._by_port)

    def candidates(self, packet: Packet) -> list[CompiledRule]:
        """Return, in order, the rules that could match a packet."""
        if not self._indexed:
            return self.rules
        key = (
            packet.dst if packet.dst in self._by_dst else None,
            packet.dport if packet.dport in self._by_port else None,
        )
        merged = self._merged.get(key)
        if merged is None and len(self._other) == len(self.rules):
            return self.rules
        if merged is None:
            rules = list(self._other)
            if key[0] is not None:
                rules += self._by_dst[key[0]]
            if key[1] is not None:
                rules += self._by_port[key[1]]
            merged = sorted(rules, key=lambda rule: rule.order)
            if len(self._merged) >= MAX_MERGED:
                self._merged.clear()
            self._merged[key] = merged
        return merged


class Walker:
    """Runs the chains of one namespace."""

    def __init__(self, env: RuleEnvironment, netns: str) -> None:
        self._env = env
        self._netns = netns
        # What replaces ``run`` for the packets from or to a port; see ``port_alias.py``.
        self.by_port: dict[int, Callable[[Table, Chain, Packet, str, str], Drop | None]] = {}

    def run(
        self, table: Table, chain: Chain, packet: Packet, in_dev: str, out_dev: str
    ) -> Drop | None:
        """Walk a built-in chain; its policy decides if no rule does."""
        if self.by_port:
            port = packet.dport if packet.dport in self.by_port else packet.sport
            if port in self.by_port:
                return self.by_port[port](table, chain, packet, in_dev, out_dev)
        verdict = self._walk(table, chain, packet, in_dev, out_dev)
        if verdict is None:
            if packet.nf_trace:
                self._log(table, chain, f"policy:{len(chain.rules) + 1}", packet, in_dev, out_dev)
            counter = chain.counter
            if self._env.sandbox is None:
                counter.packets += 1
                counter.bytes += len(packet.data)
            if packet.flow is not None:
                packet.flow.counters.append(counter)
            if chain.policy != "DROP":
                return None
            detail = f"{table.name} {chain.name} policy DROP"
            if packet.trace is not None:
                rule = Rule(RuleSpec(jump="DROP"), owner=RuleOwner.USER)
                policy = _facts(table.name, chain.name, 0, rule, {})
                packet.trace.step(self._netns, "hook", detail, packet, policy)
            return Drop(DropReason.NETFILTER_DROP, detail, origin=DropOrigin.RULE)
        return verdict if isinstance(verdict, Drop) else None

    def _walk(
        self, table: Table, chain: Chain, packet: Packet, in_dev: str, out_dev: str
    ) -> PacketVerdict | None:
        compiled = chain.compiled
        if compiled is None:
            compiled = chain.compiled = compile_chain(chain, table, self._env)
        flow: FlowLog | None = packet.flow
        notes = self._env.notes
        if flow is not None and compiled.skips_by_port and not _is_general(READS_DPORT, packet):
            flow.is_general = False
        for entry in compiled.candidates(packet):
            if flow is not None and entry.reads and _singles_out(entry, packet, in_dev, out_dev):
                flow.is_general = False
            for test in entry.tests:
                if not test(packet, in_dev, out_dev):
                    break
            else:
                counter = entry.rule.counter
                if self._env.sandbox is None:
                    counter.packets += 1
                    counter.bytes += len(packet.data)
                if flow is not None:
                    flow.counters.append(counter)
                if packet.trace is not None:
                    number = compiled.rules.index(entry) + 1
                    facts = _facts(table.name, chain.name, number, entry.rule, notes)
                    text = compiled.text(entry, notes)
                    packet.trace.step(self._netns, "hook", text, packet, facts)
                if packet.nf_trace:
                    place = f"rule:{compiled.rules.index(entry) + 1}"
                    self._log(table, chain, place, packet, in_dev, out_dev)
                kind = entry.kind
                if kind == CONTINUE:
                    continue
                if kind in _DESCENDS:
                    assert entry.chain is not None
                    verdict = self._walk(table, entry.chain, packet, in_dev, out_dev)
                    if verdict is not None or kind == GOTO:
                        return verdict
                elif kind == VERDICT:
                    verdict = entry.verdict
                    if isinstance(verdict, Drop):
                        text = compiled.text(entry, notes)
                        return verdict._replace(detail=text, origin=DropOrigin.RULE)
                    return verdict
                else:
                    assert entry.action is not None
                    verdict = entry.action(packet, in_dev, out_dev)
                    if verdict is None:
                        continue
                    if isinstance(verdict, Drop):
                        text = f"{compiled.text(entry, notes)} ({verdict.detail})"
                        return verdict._replace(detail=text, origin=DropOrigin.RULE)
                    return verdict
        if packet.nf_trace and not chain.policy:
            self._log(table, chain, f"return:{len(compiled.rules) + 1}", packet, in_dev, out_dev)
        return None

    def _log(
        self, table: Table, chain: Chain, place: str, packet: Packet, in_dev: str, out_dev: str
    ) -> None:
        prefix = f"TRACE: {table.name}:{chain.name}:{place} "
        self._env.log_packet(prefix, packet, in_dev, out_dev, WARNING, _TRACE_FLAGS)


def _is_general(reads: int, packet: Packet) -> bool:
    """Report whether what a rule ``reads`` is the same for all connections to a server."""
    flow = packet.flow
    if flow is None or not flow.is_inner(len(packet.data)):
        return True  # the outer packet of a tunnel
    return reads == READS_DPORT and packet.ct is not None and not packet.ct_reply


def _singles_out(entry: CompiledRule, packet: Packet, in_dev: str, out_dev: str) -> bool:
    """Report whether a rule may treat another segment from this client differently."""
    if _is_general(entry.reads, packet):
        return False
    return all(test(packet, in_dev, out_dev) for test in entry.tests[: entry.general_tests])


def _facts(
    table: str, chain: str, number: int, rule: Rule, notes: Mapping[str, ChainNote]
) -> Facts:
    """Describe a rule for a trace."""
    spec, key = rule.spec, f"{table} {chain}"
    note = notes.get(f"{key} {number}") or notes.get(key, ChainNote())
    comments = [each.text for each in spec.matches if isinstance(each, CommentMatch)]
    return {
        "event": "rule",
        "rule": {
            "tool": "iptables",
            "table": table,
            "chain": chain,
            "number": number,
            "text": rule.text,
            "comment": "; ".join(comments),
            "note": note.text,
            "verdict": spec.jump,
            "jumps": bool(spec.next_chain),
            "owner": str(rule.owner),
            "policy": note.policy,
            "policies": [*note.policies],
        },
    }


def compile_chain(chain: Chain, table: Table, env: RuleEnvironment) -> CompiledChain:
    """Turn the rules of a chain into closures."""

    def compile_rule(rule: Rule, order: float = 0) -> CompiledRule:
        return _compile_rule(rule, order, table, env)

    outdated, chain.outdated = chain.outdated, None
    if outdated is not None and outdated[0].edit(outdated[1], compile_rule):
        return outdated[0]
    rules = [compile_rule(rule, number) for number, rule in enumerate(chain.rules, 1)]
    return CompiledChain(chain.name, rules)


def _compile_rule(rule: Rule, order: float, table: Table, env: RuleEnvironment) -> CompiledRule:
    entry = CompiledRule(rule, order, table.name)
    spec = rule.spec
    tests = header_tests(spec)
    entry.general_tests = len(tests)
    for match in spec.matches:
        predicate = match.compile(env)
        if predicate is not None:
            tests.append(_uncached(predicate) if match.volatile else predicate)
            entry.reads = max(entry.reads, match.reads)
            if entry.reads == READS_ADDRESSES:
                entry.general_tests = len(tests)
    entry.tests = tuple(tests)
    if spec.target is not None:
        entry.kind, entry.action = ACTION, spec.target.compile(env)
        if not isinstance(spec.target, MarkTarget):
            entry.reads = READS_SEGMENT
    elif spec.jump == "ACCEPT":
        entry.kind, entry.verdict = VERDICT, ACCEPT_VERDICT
    elif spec.jump == "DROP":
        entry.kind, entry.verdict = VERDICT, Drop(DropReason.NETFILTER_DROP)
    elif spec.jump == "RETURN":
        # None ends the walk of this chain: its caller continues, or the policy decides.
        entry.kind = VERDICT
    elif spec.jump:
        entry.kind = GOTO if spec.goto else JUMP
        entry.chain = table.present[spec.jump]
    return entry


def _uncached(predicate: Predicate) -> Predicate:
    """Mark the flow of every packet that gets as far as this match as not cacheable."""

    def test(packet: Packet, in_dev: str, out_dev: str) -> bool:
        if packet.flow is not None:
            packet.flow.cacheable = False
        return predicate(packet, in_dev, out_dev)

    return test


def header_tests(spec: RuleSpec) -> list[Predicate]:
    """Return the tests of a rule's addresses, protocol, devices and fragment flag."""
    tests: list[Predicate] = []
    if spec.dst is not None:
        tests.append(_dst_test(spec.dst))
    if spec.proto:
        tests.append(_proto_test(spec.proto, spec.proto_inverted))
    if spec.src is not None:
        tests.append(_src_test(spec.src))
    if spec.in_dev:
        tests.append(_in_test(spec.in_dev, spec.in_inverted))
    if spec.out_dev:
        tests.append(_out_test(spec.out_dev, spec.out_inverted))
    if spec.fragment:
        wanted = spec.fragment > 0
        tests.append(lambda packet, _in, _out: bool(packet.frag & ipv4.OFFSET_MASK) is wanted)
    return tests


def _src_test(test: NetworkTest) -> Predicate:
    network, mask, inverted = test
    if inverted:
        return lambda packet, _in, _out: packet.src & mask != network
    if test.is_host:
        return lambda packet, _in, _out: packet.src == network
    return lambda packet, _in, _out: packet.src & mask == network


def _dst_test(test: NetworkTest) -> Predicate:
    network, mask, inverted = test
    if inverted:
        return lambda packet, _in, _out: packet.dst & mask != network
    if test.is_host:
        return lambda packet, _in, _out: packet.dst == network
    return lambda packet, _in, _out: packet.dst & mask == network


def _proto_test(proto: int, inverted: bool) -> Predicate:
    if inverted:
        return lambda packet, _in, _out: packet.proto != proto
    return lambda packet, _in, _out: packet.proto == proto


def _in_test(dev: str, inverted: bool) -> Predicate:
    return lambda _packet, in_dev, _out: device_matches(in_dev, dev) is not inverted


def _out_test(dev: str, inverted: bool) -> Predicate:
    return lambda _packet, _in, out_dev: device_matches(out_dev, dev) is not inverted
