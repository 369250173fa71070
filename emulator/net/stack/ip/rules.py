"""Policy routing: rules that choose the table of a packet (net/core/fib_rules.c).

A namespace has no ``RoutingPolicy`` until it gets a rule, a further table or a throw route.  Until
then it looks into ``local`` and ``main`` directly, and this module is not imported.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, needs_scope
from podwire.emulator.net.stack.ip.fib import Fib, Route, RouteType

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.net.stack.ip.layer import IpLayer

# Rules and tables of one namespace; Linux has no limit. Some CNI plugins add two rules per pod.
MAX_RULES: Final = 4096
MAX_TABLES: Final = 1024
ANY: Final = Prefix(0, 0)
FULL_MASK: Final = 0xFFFFFFFF


@dataclass(frozen=True, slots=True)
class Rule:
    """A routing rule; ``action`` is lookup, goto, nop, blackhole, unreachable or prohibit."""

    pref: int = 0
    invert: bool = False
    src: Prefix = ANY
    dst: Prefix = ANY
    mark: int = 0
    mask: int = 0
    iif: str = ""
    oif: str = ""
    action: str = "lookup"
    table: str = ""
    goto: int = 0
    suppress_prefixlength: int = -1

    def matches(self, dst: int, src: int, iif: str, oif: str, mark: int) -> bool:
        """Report whether the rule applies; a locally generated packet has the ``iif`` lo."""
        return self.invert != (
            _covers(self.src, src)
            and _covers(self.dst, dst)
            and self.iif in ("", iif)
            and self.oif in ("", oif)
            and not (mark ^ self.mark) & self.mask
        )

    def text(self, detached: tuple[str, ...] = (), *, unresolved: bool = False) -> str:
        """The rule as ``ip rule`` prints it after its preference."""
        words = ["not"] if self.invert else []
        words += ["from", _prefix_text(self.src)]
        if self.dst.length:
            words += ["to", _prefix_text(self.dst)]
        if self.mark or self.mask:
            mask = "" if self.mask == FULL_MASK else f"/{c_hex(self.mask)}"
            words += ["fwmark", c_hex(self.mark) + mask]
        for keyword, dev in (("iif", self.iif), ("oif", self.oif)):
            if dev:
                words += [keyword, f"{dev} [detached]" if dev in detached else dev]
        if self.table:
            words += ["lookup", self.table]
        if self.suppress_prefixlength >= 0:
            words += ["suppress_prefixlength", str(self.suppress_prefixlength)]
        if self.action == "goto":
            words += ["goto", f"{self.goto} [unresolved]" if unresolved else str(self.goto)]
        elif self.action != "lookup":
            words.append(self.action)
        return " ".join(words)


def c_hex(number: int) -> str:
    """Format a number like C's ``%#x``."""
    return hex(number) if number else "0"


def _covers(selector: Prefix, ip: int) -> bool:
    """A selector keeps its host bits; one of length 0 matches both families."""
    return not selector.length or ip in selector


def _prefix_text(prefix: Prefix) -> str:
    if not prefix.length:
        return "all"
    return format_ip(prefix.network) if prefix.length == prefix.width else str(prefix)


DEFAULT_RULES: Final = (
    Rule(0, table="local"),
    Rule(32766, table="main"),
    Rule(32767, table="default"),
)


def default_rules(version: int) -> tuple[Rule, ...]:
    """Return the rules of a new namespace; IPv6 has no table ``default``."""
    return DEFAULT_RULES if version == 4 else DEFAULT_RULES[:2]


class RoutingPolicy:
    """The rules of one IP version in a namespace, by preference, and all its tables."""

    def __init__(self, layer: IpLayer) -> None:
        self._layer = layer
        self.rules: list[Rule] = list(default_rules(layer.family.version))
        self.tables: dict[str, Fib] = {"main": layer.main, "local": layer.local}
        self.has_custom_rules = False

    def table(self, name: str) -> Fib:
        """Return a table, creating it if necessary."""
        if name not in self.tables:
            if len(self.tables) >= MAX_TABLES:
                raise UsageError("RTNETLINK answers: No buffer space available")
            self.tables[name] = Fib(self._layer.family.width)
        return self.tables[name]

    def next_pref(self) -> int:
        """The preference of a rule that is added without one (fib_default_rule_pref)."""
        return max(self.rules[1].pref - 1, 0) if len(self.rules) > 1 else 0

    def add(self, rule: Rule) -> None:
        """Add a rule after those of the same preference."""
        if rule in self.rules:
            raise UsageError("RTNETLINK answers: File exists")
        if rule.action == "goto" and rule.goto <= rule.pref:
            raise UsageError("Error: Backward goto not supported.")
        if len(self.rules) >= MAX_RULES:
            raise UsageError("RTNETLINK answers: Cannot allocate memory")
        if rule.action == "lookup":
            self.table(rule.table)
        self.rules.insert(sum(each.pref <= rule.pref for each in self.rules), rule)
        self._changed()

    def delete(self, rule: Rule) -> None:
        """Remove a rule that exists."""
        self.rules.remove(rule)
        self._changed()

    def _changed(self) -> None:
        self.has_custom_rules = True
        self._layer.kernel.invalidate_flows()

    def lookup(
        self, dst: int, src: int = 0, iif: str = "lo", oif: str = "", mark: int = 0
    ) -> Route | None:
        """Return the route of a packet, with all its next hops; None if there is none."""
        return self.decide(dst, src, iif, oif, mark)[0]

    def decide(
        self, dst: int, src: int, iif: str, oif: str, mark: int
    ) -> tuple[Route | None, Rule | None]:
        """Return the route of a packet and the rule that chose it (fib_rules_lookup)."""
        skip_to = 0
        for rule in self.rules:
            if rule.pref < skip_to or not rule.matches(dst, src, iif, oif, mark):
                continue
            if rule.action == "lookup":
                route = _lookup(self.tables, rule, dst, oif)
                if route is not None:
                    return route, rule
            elif rule.action == "goto":
                if any(each.pref == rule.goto for each in self.rules):
                    skip_to = rule.goto
            elif rule.action == "unreachable":
                # ENETUNREACH, like a missing route and unlike an unreachable one.
                return None, rule
            elif rule.action != "nop":
                return Route(Prefix(self._layer.family.any, 0), type=RouteType(rule.action)), rule
        return None, None


def _lookup(tables: Mapping[str, Fib], rule: Rule, dst: int, oif: str) -> Route | None:
    """Look into a rule's table; None if the next rule is to be tried."""
    fib = tables.get(rule.table)
    route = fib.match(dst) if fib is not None else None
    if fib is None or route is None or route.type is RouteType.THROW:
        return None
    if not route.dev and not route.nexthops:
        return route
    if oif and (route.type is not RouteType.LOCAL or needs_scope(dst)):
        route = fib.lookup(dst, oif)
    if route is None or route.dst.length <= rule.suppress_prefixlength:
        return None
    return route
