"""Tables of nftables as ``nft list`` prints them (nftables 1.0.6, src/rule.c)."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.hooks import Hook
from podwire.emulator.net.stack.netfilter.nftables.ruleset import DSTNAT, FILTER, SRCNAT
from podwire.emulator.net.stack.netfilter.nftables.statements import FAMILY_NAMES, PROTOCOLS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.net.stack.netfilter.nftables.tables import (
        Base,
        Chain,
        Element,
        Key,
        Table,
    )

# Priorities have names at some hooks, and so have those close by.
_PRIORITIES: Final = {Hook.PREROUTING: ("dstnat", DSTNAT), Hook.POSTROUTING: ("srcnat", SRCNAT)}
_CLOSE: Final = 10
_UNITS: Final = (("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1))
_BETWEEN_LINES: Final = ",\n\t\t\t     "
# By IP version.
_ADDRESSES_PER_LINE: Final = {4: 2, 6: 1}


class Listing:
    """Prints tables; ``terse`` leaves out the elements of sets and maps."""

    def __init__(self, now: float, *, terse: bool = False) -> None:
        self._now = now
        self._terse = terse

    def table(self, table: Table) -> str:
        """A whole table."""
        # Sets that packets fill belong to endpoints, and are made after the others.
        filled = {name for name, known in table.sets.items() if known.timeout_s}
        parts = [
            *(self.address_set(table, name) for name in table.sets if name not in filled),
            *(self.verdict_map(table, name) for name in table.maps),
            *(self.address_set(table, name) for name in table.sets if name in filled),
            *(self.chain(name, chain) for name, chain in table.chains.items()),
        ]
        comment = f'\tcomment "{table.comment}"\n' if table.comment else ""
        return enclose(table, [comment + "\n".join(parts)])

    def address_set(self, table: Table, name: str) -> str:
        """``set NAME { … }``"""
        known = table.sets[name]
        lines = [f"type ipv{table.version}_addr"]
        if known.timeout_s:
            timeout = format_time(known.timeout_s)
            lines += ["size 65535", "flags dynamic,timeout", f"timeout {timeout}"]
        if known.comment:
            lines.append(f'comment "{known.comment}"')
        texts = []
        for ip, expires in sorted(known.elements.items()):
            if expires > self._now:
                ends = math.isfinite(expires)
                left = f" expires {format_time(expires - self._now)}" if ends else ""
                texts.append(format_ip(ip) + left)
        size = _ADDRESSES_PER_LINE[table.version]
        rows = [", ".join(texts[at : at + size]) for at in range(0, len(texts), size)]
        return _block(f"set {name}", [*lines, *self._elements(rows)])

    def verdict_map(self, table: Table, name: str) -> str:
        """``map NAME { … }``"""
        known = table.maps[name]
        address = f"ipv{table.version}_addr . " if known.has_address else ""
        lines = [f"type {address}inet_proto . inet_service : verdict"]
        if known.comment:
            lines.append(f'comment "{known.comment}"')
        texts = [_element(key, element) for key, element in known.elements.items()]
        return _block(f"map {name}", [*lines, *self._elements(texts)])

    def _elements(self, rows: Sequence[str]) -> Iterator[str]:
        if rows and not self._terse:
            yield f"elements = {{ {_BETWEEN_LINES.join(rows)} }}"

    def chain(self, name: str, chain: Chain, *, rules: bool = True) -> str:
        """``chain NAME { … }``, with its rules if they are wanted."""
        lines = [f'comment "{chain.comment}"'] if chain.comment and rules else []
        if chain.base is not None:
            lines.append(_base(chain.base))
        if rules:
            lines += [rule.save() for rule in chain.rules]
        return _block(f"chain {name}", lines)


def heading(table: Table) -> str:
    """Return ``table FAMILY NAME``."""
    return f"table {FAMILY_NAMES[table.version]} {table.name}"


def enclose(table: Table, blocks: Iterable[str]) -> str:
    """Parts of a table in its braces."""
    return f"{heading(table)} {{\n{''.join(blocks)}}}\n"


def _block(head: str, lines: Iterable[str]) -> str:
    return "".join([f"\t{head} {{\n", *(f"\t\t{line}\n" for line in lines), "\t}\n"])


def _base(base: Base) -> str:
    kind, hook, priority = base
    name, usual = _PRIORITIES.get(hook, ("filter", FILTER))
    text = str(priority)
    if abs(priority - usual) <= _CLOSE:
        distance = priority - usual
        sign = "-" if distance < 0 else "+"
        text = f"{name} {sign} {abs(distance)}" if distance else name
    return f"type {kind} hook {hook.name.lower()} priority {text}; policy accept;"


def _element(key: Key, element: Element) -> str:
    ip, proto, port = key
    address = f"{format_ip(ip)} . " if ip else ""
    comment = f' comment "{element.comment}"' if element.comment else ""
    return f"{address}{PROTOCOLS[proto]} . {port}{comment} : {element.verdict.save()}"


def format_time(seconds: float) -> str:
    """A duration as in ``2h59m59s984ms``."""
    left, text = round(seconds * 1000), ""
    for unit, size in _UNITS:
        number, left = divmod(left, size)
        if number:
            text += f"{number}{unit}"
    return text or "0s"
