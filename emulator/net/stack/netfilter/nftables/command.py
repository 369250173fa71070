"""The program ``nft``: it lists tables, and deletes or flushes them.

Only a node's programs create tables; users add rules with ``iptables``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.netfilter.nftables.listing import Listing, enclose
from podwire.emulator.net.stack.netfilter.result import CommandResult

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.nftables.ruleset import Ruleset
    from podwire.emulator.net.stack.netfilter.nftables.tables import Table

VERSION: Final = "nftables v1.0.6 (Lester Gooch #5)\n"
FAMILIES: Final = ("ip", "ip6", "inet", "arp", "bridge", "netdev")
_TERSE: Final = ("-t", "--terse")
# Options that change nothing here: no rule has a counter or a user's name.
_IGNORED: Final = ("-s", "--stateless", "-u", "--guid")
_SUPPORTED: Final = (
    "list ruleset|tables|chains|sets|maps [FAMILY], list table|chain|set|map [FAMILY] TABLE [NAME],"
    " flush ruleset, flush table and delete table"
)


class _FailedError(Exception):
    """nft's error; ``at`` is the word that it points to, from 0."""

    def __init__(self, reason: str, at: int) -> None:
        super().__init__(reason)
        self.at = at


def run_nft(netfilter: Netfilter, argv: Sequence[str]) -> CommandResult:
    """Run ``nft`` with these arguments."""
    options = [word for word in argv if word.startswith("-")]
    words = " ".join(word for word in argv if not word.startswith("-")).rstrip("; ").split()
    if list(argv) in (["-v"], ["--version"]):
        return CommandResult(0, VERSION, "")
    for option in options:
        if option not in (*_TERSE, *_IGNORED):
            return CommandResult(1, "", f"nft: {option} is not emulated\n")
    if not words:
        return CommandResult(1, "", "nft: no command specified\n")
    listing = Listing(netfilter.clock(), terse=any(option in _TERSE for option in options))
    try:
        return CommandResult(0, _Program(netfilter, words, listing).run(), "")
    except _FailedError as error:
        before = sum(len(word) + 1 for word in words[: error.at])
        marked = len(words[error.at]) if error.at < len(words) else 1
        text = f"Error: {error}\n{' '.join(words)}\n{' ' * before}{'^' * marked}\n"
        return CommandResult(1, "", text)


class _Program:
    """One command."""

    def __init__(self, netfilter: Netfilter, words: list[str], listing: Listing) -> None:
        self._netfilter = netfilter
        self._tables = netfilter.nftables.tables if netfilter.nftables is not None else {}
        self._words = words
        self._listing = listing
        # Whether the command names a family, and the place of what follows.
        self._family = words[2] if len(words) > 2 and words[2] in FAMILIES else ""
        self._next = 3 if self._family else 2

    def run(self) -> str:
        verb, what = self._words[0], self._words[1] if len(self._words) > 1 else ""
        match verb, what:
            case "list", "ruleset" | "tables" | "chains" | "sets" | "maps":
                self._end(self._next)
                tables = self._tables.values() if self._family in ("", "ip") else ()
                return "".join(self._list_all(what, table) for table in tables)
            case "list", "table":
                table = self._table(self._next)
                self._end(self._next + 1)
                return self._listing.table(table)
            case "list", "chain" | "set" | "map":
                return self._list_one(what)
            case "flush", "ruleset":
                self._end(self._next)
                for name in list(self._tables) if self._family in ("", "ip") else ():
                    self._ruleset.delete_table(name)
                return ""
            case "flush" | "delete", "table":
                name = self._table(self._next).name
                self._end(self._next + 1)
                change = self._ruleset.flush_table
                if verb == "delete":
                    change = self._ruleset.delete_table
                change(name)
                return ""
        raise _FailedError(f"not emulated; supported commands: {_SUPPORTED}", 0)

    @property
    def _ruleset(self) -> Ruleset:
        assert self._netfilter.nftables is not None
        return self._netfilter.nftables

    def _list_all(self, what: str, table: Table) -> str:
        listing = self._listing
        if what == "ruleset":
            return listing.table(table)
        if what == "tables":
            return f"table ip {table.name}\n"
        if what == "chains":
            parts = (listing.chain(*each, rules=False) for each in table.chains.items())
        elif what == "sets":
            parts = (listing.address_set(*each) for each in table.sets.items())
        else:
            parts = (listing.verdict_map(*each) for each in table.maps.items())
        return enclose(table, parts)

    def _list_one(self, what: str) -> str:
        table, at = self._table(self._next), self._next + 1
        name = self._words[at] if at < len(self._words) else ""
        self._end(at + 1)
        texts: dict[str, Callable[[], str]] = {
            "chain": lambda: self._listing.chain(name, table.chains[name]),
            "set": lambda: self._listing.address_set(name, table.sets[name]),
            "map": lambda: self._listing.verdict_map(name, table.maps[name]),
        }
        try:
            return enclose(table, [texts[what]()])
        except KeyError:
            raise _missing(at, self._words) from None

    def _table(self, at: int) -> Table:
        name = self._words[at] if at < len(self._words) else ""
        if name not in self._tables or self._family not in ("", "ip"):
            raise _missing(at, self._words)
        return self._tables[name]

    def _end(self, at: int) -> None:
        if len(self._words) > at:
            raise _FailedError(f"syntax error, unexpected {self._words[at]}", at)


def _missing(at: int, words: list[str]) -> _FailedError:
    if at >= len(words):
        return _FailedError("syntax error, unexpected newline, expecting string", at)
    return _FailedError("No such file or directory", at)
