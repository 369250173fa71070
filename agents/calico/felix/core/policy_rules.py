"""Policy rules as iptables rules and IP sets; pure.

Some policy rules need several iptables rules: for lists of networks, for more ports than multiport
supports, and for named ports.  Each such list becomes a block of rules that sets or clears a mark
bit, and the last rule matches that bit.  Source: felix/rules/policy.go, felix/calc/rule_convert.go.
"""

from __future__ import annotations

import base64
import hashlib
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.felix.core.names import set_name
from podwire.agents.calico.felix.core.rules import (
    ACCEPT_MARK,
    DROP,
    PASS_MARK,
    RETURN,
    SCRATCH_0,
    SCRATCH_1,
    Rule,
    clear_mark,
    mark_clear,
    mark_set,
    set_mark,
)
from podwire.agents.calico.resources.net import nets_of_version
from podwire.agents.calico.resources.selector import parse_selector

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.calico.felix.core.model import EntityRule, PolicyRule
    from podwire.agents.calico.resources.selector import Selector

MAX_MULTIPORT: Final = 15  # XT_MULTI_PORTS; a range counts as two
_EVERYWHERE: Final = parse_selector("all()")
# The protocols of hash:ip,port sets.
_NAMED_PROTOCOLS: Final = {"tcp": "tcp", "6": "tcp", "udp": "udp", "17": "udp", "sctp": "sctp"}


class RequiredSets:
    """The IP sets that rules use, by name: selectors, and (selector, protocol, port name)."""

    def __init__(self, version: int = 4) -> None:
        self.version = version
        self.selectors: dict[str, Selector] = {}
        self.ports: dict[str, tuple[Selector, str, str]] = {}

    def of_selector(self, selector: Selector) -> str:
        """The name of the set with the addresses of selected endpoints."""
        name = set_name(selector.unique_id, self.version)
        self.selectors[name] = selector
        return name

    def of_port(self, selector: Selector | None, protocol: str, port: str) -> str:
        """The name of the set with (address, port) of the selected endpoints' port of a name."""
        chosen = selector or _EVERYWHERE
        identity = f"{chosen.unique_id},{protocol},{port}"
        digest = hashlib.sha224(identity.encode()).digest()
        name = set_name("n:" + base64.urlsafe_b64encode(digest).rstrip(b"=").decode(), self.version)
        self.ports[name] = (chosen, protocol, port)
        return name


def render_rules(
    rules: Sequence[PolicyRule], sets: RequiredSets, log_prefix: str
) -> tuple[Rule, ...]:
    """The iptables rules of one direction of a policy."""
    return tuple(out for rule in rules for out in _render(rule, sets, log_prefix))


class _Direction:
    """The iptables options and values for the source or destination of a rule."""

    def __init__(
        self, side: EntityRule, sets: RequiredSets, protocol: str, *, source: bool
    ) -> None:
        self.word = "src" if source else "dst"
        self.net = "--source" if source else "--destination"
        self.port = "--source-ports" if source else "--destination-ports"
        self.nets = nets_of_version(side.nets, sets.version)
        self.not_nets = nets_of_version(side.not_nets, sets.version)
        # Only networks of the other family are listed: the rule is about that family.
        self.impossible = bool(
            (side.nets and not self.nets) or (side.not_nets and not self.not_nets)
        )
        numeric = [port for port in side.ports if _is_number(port)]
        named = [port for port in side.ports if not _is_number(port)]
        self.port_groups = split_ports(numeric)
        self.port_sets = [sets.of_port(side.selector, protocol, port) for port in named]
        # The sets of named ports contain only selected endpoints already.
        self.selectors = (
            [sets.of_selector(side.selector)]
            if side.selector is not None and (numeric or not named)
            else []
        )
        self.not_selectors = (
            [sets.of_selector(side.not_selector)] if side.not_selector is not None else []
        )
        self.not_port_groups = split_ports([port for port in side.not_ports if _is_number(port)])
        self.not_port_sets = [
            sets.of_port(None, protocol, port) for port in side.not_ports if not _is_number(port)
        ]


def _is_number(port: str) -> bool:
    return port.partition(":")[0].isdigit()


def split_ports(ports: Sequence[str]) -> list[str]:
    """Split ports into as few lists for multiport as its limit allows."""
    groups: list[list[str]] = []
    slots = 0
    for port in ports:
        low, colon, high = port.partition(":")
        text = low if not colon or low == high else port
        size = 2 if ":" in text else 1
        if size > slots:
            groups.append([])
            slots = MAX_MULTIPORT
        groups[-1].append(text)
        slots -= size
    return [",".join(group) for group in groups]


class _MatchBlocks:
    """Rules that set SCRATCH_0 if the packet passes all blocks; SCRATCH_1 is for single blocks."""

    def __init__(self) -> None:
        self.rules: list[Rule] = []
        self._positive = 0

    @property
    def used(self) -> bool:
        return bool(self.rules)

    def _start(self, mark: int) -> None:
        if not self.rules:
            self.rules.append(Rule(action=set_mark(mark, SCRATCH_0 | SCRATCH_1)))

    def any_of(self, matches: Sequence[str]) -> None:
        """The packet must match one of these."""
        self._start(0)
        if self._positive > 1:
            # felix itself does not clear the bit of the previous block: with three lists, packets
            # pass that fail the last one.  Here the policy is enforced as written.
            self.rules.append(Rule(action=clear_mark(SCRATCH_1)))
        # The first block sets the final bit directly.
        mark = SCRATCH_1 if self._positive else SCRATCH_0
        self.rules += [Rule(match, set_mark(mark)) for match in matches]
        if self._positive:
            self.rules.append(Rule(mark_clear(SCRATCH_1), clear_mark(SCRATCH_0)))
        self._positive += 1

    def none_of(self, matches: Sequence[str]) -> None:
        """The packet must match none of these."""
        self._start(SCRATCH_0)
        self.rules += [Rule(match, clear_mark(SCRATCH_0)) for match in matches]


def _protocol_match(protocol: str) -> str:
    return f"-p {protocol}" if protocol else ""


def _joined(*parts: str) -> str:
    return " ".join(part for part in parts if part)


def _render(rule: PolicyRule, sets: RequiredSets, log_prefix: str) -> list[Rule]:
    protocol = _NAMED_PROTOCOLS.get(rule.protocol, "tcp")
    src = _Direction(rule.source, sets, protocol, source=True)
    dst = _Direction(rule.destination, sets, protocol, source=False)
    if src.impossible or dst.impossible:
        return []
    blocks = _MatchBlocks()
    proto = _protocol_match(rule.protocol)
    for side in (src, dst):
        if len(side.port_groups) + len(side.port_sets) > 1:
            blocks.any_of(
                [_joined(proto, f"-m multiport {side.port} {ports}") for ports in side.port_groups]
                + [f"-m set --match-set {name} {side.word},{side.word}" for name in side.port_sets]
            )
            side.port_groups, side.port_sets = [], []
    for side in (src, dst):
        if len(side.nets) > 1:
            blocks.any_of([f"{side.net} {net}" for net in side.nets])
            side.nets = ()
    for side in (src, dst):
        if len(side.nets) + len(side.not_nets) > 1:
            if side.not_nets:
                blocks.none_of([f"{side.net} {net}" for net in side.not_nets])
            side.not_nets = ()
    match = _match(rule, proto, src, dst, sets.version)
    if blocks.used:
        match = _joined(match, mark_set(SCRATCH_0))
    return [*blocks.rules, *_action_rules(rule.action, match, log_prefix)]


def _icmp_match(icmp: tuple[int, int | None] | None, version: int, negation: str = "") -> str:
    if icmp is None:
        return ""
    kind, code = icmp
    module, option = ("icmp", "--icmp-type") if version == 4 else ("icmp6", "--icmpv6-type")
    return f"-m {module} {negation}{option} {kind}" + ("" if code is None else f"/{code}")


def _match(rule: PolicyRule, proto: str, src: _Direction, dst: _Direction, version: int) -> str:
    """The matches of one rule in felix's order: positive ones, then negated ones."""
    parts = [proto]
    for side in (src, dst):
        parts += [f"{side.net} {net}" for net in side.nets]
        parts += [f"-m set --match-set {name} {side.word}" for name in side.selectors]
        parts += [f"-m multiport {side.port} {ports}" for ports in side.port_groups]
        parts += [f"-m set --match-set {name} {side.word},{side.word}" for name in side.port_sets]
    parts.append(_icmp_match(rule.icmp, version))
    if rule.not_protocol:
        parts.append(f"! -p {rule.not_protocol}")
    for side in (src, dst):
        parts += [f"! {side.net} {net}" for net in side.not_nets]
        parts += [f"-m set ! --match-set {name} {side.word}" for name in side.not_selectors]
        parts += [f"-m multiport ! {side.port} {ports}" for ports in side.not_port_groups]
        parts += [
            f"-m set ! --match-set {name} {side.word},{side.word}" for name in side.not_port_sets
        ]
    parts.append(_icmp_match(rule.not_icmp, version, "! "))
    return _joined(*parts)


def _action_rules(action: str, match: str, log_prefix: str) -> list[Rule]:
    match action:
        case "Allow":
            return _marked(match, ACCEPT_MARK)
        case "Pass":
            # A trace must not report that the policy admits the packet.
            return _marked(match, PASS_MARK, ())
        case "Deny":
            return [Rule(match, DROP)]
    return [Rule(match, f'--jump LOG --log-prefix "{log_prefix}: " --log-level 5')]


def _marked(match: str, mark: int, policies: tuple[str, ...] | None = None) -> list[Rule]:
    """Set a mark and return to the calling chain."""
    return [Rule(match, set_mark(mark), "", policies), Rule(mark_set(mark), RETURN, "", policies)]
