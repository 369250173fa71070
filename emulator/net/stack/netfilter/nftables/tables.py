"""Tables of nftables with their chains, sets and verdict maps, and changes to them."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.net.stack.hooks import Hook
    from podwire.emulator.net.stack.netfilter.nftables.statements import DropIt, Go, Rule


# Addresses that a set remembers, as nft makes such sets.
MAX_REMEMBERED: Final = 65535
# What an address, protocol and port are looked up by; without an address it is 0.
Key = tuple[int, int, int]


class Base(NamedTuple):
    """Where packets enter a chain: ``kind`` is ``filter`` or ``nat``."""

    kind: str
    hook: Hook
    priority: int


class Chain:
    """A chain; without a ``base`` packets get there from other chains only.

    ``rules`` may be given as a function that makes them when they are first needed: of the chains
    of endpoints, most are never used on a node.
    """

    __slots__ = ("_rules", "base", "comment")

    def __init__(
        self,
        rules: Sequence[Rule] | Callable[[], Sequence[Rule]] = (),
        *,
        base: Base | None = None,
        comment: str = "",
    ) -> None:
        self._rules = rules
        self.base = base
        self.comment = comment

    @property
    def rules(self) -> Sequence[Rule]:
        """The rules in order."""
        if callable(self._rules):
            self._rules = self._rules()
        return self._rules


class AddressSet:
    """A set of addresses; with ``timeout_s`` packets put them in, for so long."""

    __slots__ = ("comment", "elements", "timeout_s")

    def __init__(self, *, timeout_s: int = 0, comment: str = "") -> None:
        self.timeout_s = timeout_s
        self.comment = comment
        # The time at which each address expires.
        self.elements: dict[int, float] = {}

    def has(self, ip: int, now: float) -> bool:
        """Whether the address is there."""
        expires = self.elements.get(ip)
        return expires is not None and now < expires

    def put(self, ip: int, now: float) -> bool:
        """Add an address, or keep it longer; False if the set is full."""
        if ip not in self.elements and len(self.elements) >= MAX_REMEMBERED:
            self.forget(now)
            if len(self.elements) >= MAX_REMEMBERED:
                return False
        self.elements[ip] = now + self.timeout_s if self.timeout_s else math.inf
        return True

    def forget(self, now: float) -> None:
        """Drop the addresses whose time is over."""
        self.elements = {ip: expires for ip, expires in self.elements.items() if now < expires}


class Element(NamedTuple):
    """One verdict of a map."""

    verdict: Go | DropIt
    comment: str = ""


class VerdictMap:
    """Verdicts by protocol and port, and address if it ``has_address``."""

    __slots__ = ("comment", "elements", "has_address")

    def __init__(self, *, has_address: bool = False, comment: str = "") -> None:
        self.has_address = has_address
        self.comment = comment
        self.elements: dict[Key, Element] = {}


class Table:
    """A table of one IP version; all in it has the order in which it was made."""

    def __init__(self, name: str, comment: str = "", version: int = 4) -> None:
        self.name = name
        self.version = version
        self.comment = comment
        self.sets: dict[str, AddressSet] = {}
        self.maps: dict[str, VerdictMap] = {}
        self.chains: dict[str, Chain] = {}
        # How often it was flushed, so that the program that created it can notice.
        self.foreign_changes = 0


@dataclass(slots=True)
class TableChange:
    """Parts to put into a table or, with None, to delete; all take effect atomically."""

    chains: dict[str, Chain | None] = field(default_factory=dict)
    sets: dict[str, AddressSet | None] = field(default_factory=dict)
    # By set name and address: True adds the address, False deletes it.
    addresses: dict[tuple[str, int], bool] = field(default_factory=dict)
    # Of maps, by name and key.
    elements: dict[tuple[str, Key], Element | None] = field(default_factory=dict)

    def apply(self, table: Table) -> None:
        """Change the table."""
        _put(table.chains, self.chains)
        _put(table.sets, self.sets)
        for (name, ip), is_there in self.addresses.items():
            if is_there:
                table.sets[name].elements[ip] = math.inf
            else:
                table.sets[name].elements.pop(ip, None)
        for (name, key), element in self.elements.items():
            if element is None:
                table.maps[name].elements.pop(key, None)
            else:
                table.maps[name].elements[key] = element


def _put[T](parts: dict[str, T], changes: dict[str, T | None]) -> None:
    for name, part in changes.items():
        if part is None:
            parts.pop(name, None)
        else:
            parts[name] = part
