"""The bounded list of a machine's changes."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Final, cast

from podwire.emulator.base.owner import CURRENT_OWNER
from podwire.emulator.userland.shell.changes.difference import Undo, exists

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterator, Sequence

    from podwire.emulator.host.control.node_changes import KernelEffect, NodeChange
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.userland.shell.changes.difference import Difference

# Of one machine and its pods.  When it is full, the program and namespace with the most entries
# lose their oldest, so a long script or a loop displaces only its own.
MAX_ENTRIES: Final = 256
# Entries with the same command line; enough to show that a loop repeats it.
MAX_REPEATS: Final = 8
# The rules, routes and members that all entries keep; about 50 MB at worst.
MAX_ITEMS: Final = 65536
# What one entry reports.  A longer undo is omitted, since a part of it could do harm.
MAX_EFFECTS: Final = 64
MAX_UNDO_COMMANDS: Final = 256
MAX_WORDS: Final = 64
MAX_WORD_LENGTH: Final = 256


@dataclass(eq=False)
class Entry:
    """A command and the differences that it has made; see ``NodeChange`` for the fields."""

    time: float
    kind: str
    ns: NetNs
    command: Sequence[str]
    differences: Sequence[Difference]
    daemon: str = ""
    pid: int = field(default=0, init=False)
    # The table of the running jobs to which ``pid`` refers.
    jobs: object = field(default=None, init=False)
    size: int = field(default=0, init=False)

    def __post_init__(self) -> None:
        self.command = tuple(_shortened(word) for word in self.command[:MAX_WORDS])
        self.size = sum(difference.size for difference in self.differences)
        if (owner := CURRENT_OWNER.get()) is not None:
            self.pid, self.jobs = owner.pid, owner.pid_namespace

    @property
    def source(self) -> Hashable:
        """The namespace, kind and program; a full journal evicts from its largest source."""
        return self.ns.name, self.kind, self.command[0]

    def effects(self) -> Iterator[KernelEffect]:
        """Yield the effects; one in another namespace, such as a veth's peer, names that."""
        for difference in self.differences:
            for effect in difference.effects():
                yield (
                    effect if difference.ns is self.ns else {**effect, "netns": difference.ns.name}
                )

    def undo(self) -> Undo:
        """Compare the differences with the present state."""
        undo = Undo()
        for difference in self.differences:
            if exists(difference.ns):
                difference.revert(undo)
        return undo

    def can_be_suspended(self) -> bool:
        """Return whether ``suspended`` hides all of it from the whole packet path."""
        return all(exists(each.ns) and each.can_be_suspended() for each in self.differences)

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Let a block evaluate packets as if the entry had been undone; it must not await."""
        with ExitStack() as stack:
            for difference in self.differences:
                stack.enter_context(difference.suspended())
                for layer in difference.ns.layers():
                    layer.forget_route()
                    stack.callback(layer.forget_route)
            yield


def _shortened(word: str) -> str:
    return word if len(word) <= MAX_WORD_LENGTH else f"{word[:MAX_WORD_LENGTH]}…"


class Journal:
    """The entries of one machine, oldest first."""

    def __init__(self) -> None:
        # Each is used as an ordered set.
        self.entries: dict[Entry, None] = {}
        self._by_source: dict[Hashable, dict[Entry, None]] = {}
        self._size = 0

    def add(self, entry: Entry) -> None:
        """Append an entry, and drop others to stay within the limits."""
        peers = self._by_source.setdefault(entry.source, {})
        repeats = [each for each in peers if each.command == entry.command]
        self.entries[entry] = peers[entry] = None
        self._size += entry.size
        if len(repeats) >= MAX_REPEATS and entry.kind != "file" and _is_same(repeats[0], entry):
            self.remove(repeats[0])
        if len(self.entries) > MAX_ENTRIES:
            self.remove(self._least_useful())
        while self._size > MAX_ITEMS and len(self.entries) > 1:
            self.remove(max((e for e in self.entries if e is not entry), key=lambda e: e.size))

    def _least_useful(self) -> Entry:
        oldest = [next(iter(entries)) for entries in self._by_source.values()]
        return max(oldest, key=lambda e: (not exists(e.ns), len(self._by_source[e.source])))

    def remove(self, entry: Entry) -> None:
        """Drop an entry."""
        del self.entries[entry], self._by_source[entry.source][entry]
        if not self._by_source[entry.source]:
            del self._by_source[entry.source]
        self._size -= entry.size

    def find(self, time: float, netns: str, command: Sequence[str]) -> Entry | None:
        """Return the newest entry whose record has these fields, or None."""
        for entry in reversed(self.entries):
            if (entry.time, entry.ns.name, entry.command) == (time, netns, tuple(command)):
                return entry
        return None

    def read(self) -> dict[Entry, NodeChange]:
        """Return the record of each entry, without its pod, which only the kubelet knows."""
        records = {entry: record_of(entry) for entry in self.entries}
        # Of equal changes that were taken back in between, only the last one is in effect.
        seen = set()
        for record in reversed(records.values()):
            key = repr((record["netns"], record["effects"], record["undo"]))
            if key in seen:
                record["is_in_effect"], record["undo"] = False, []
            seen.add(key)
        return records


def _is_same(one: Entry, other: Entry) -> bool:
    """Return whether equal command lines had equal effects; ``iptables -D INPUT 1`` may not."""
    return [*islice(one.effects(), MAX_EFFECTS)] == [*islice(other.effects(), MAX_EFFECTS)]


def record_of(entry: Entry) -> NodeChange:
    """Return an entry as it is reported, with what is left of it now."""
    undo = entry.undo()
    commands = undo.commands()
    return {
        "time": entry.time,
        "kind": entry.kind,
        "netns": entry.ns.name,
        "pod": "",
        "daemon": entry.daemon,
        "command": list(entry.command),
        "pid": entry.pid,
        "is_job_running": None,
        "effects": list(islice(entry.effects(), MAX_EFFECTS)),
        "is_in_effect": undo.is_in_effect,
        "undo": commands if len(commands) <= MAX_UNDO_COMMANDS else [],
    }


def journal_of(kernel: Kernel) -> Journal:
    """Return a machine's journal, which is created on first use."""
    if kernel.journal is None:
        kernel.journal = Journal()
    return cast("Journal", kernel.journal)
