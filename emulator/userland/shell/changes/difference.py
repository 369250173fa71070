"""A ``Difference`` that a command has made, and the ``Undo`` that takes it back."""

from __future__ import annotations

from abc import ABC, abstractmethod
from contextlib import nullcontext
from enum import IntEnum, auto
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterator, Mapping
    from contextlib import AbstractContextManager

    from podwire.emulator.host.control.node_changes import KernelEffect
    from podwire.emulator.net.stack.netns import NetNs


class Phase(IntEnum):
    """The order of an undo's commands: nothing is added before what it depends on."""

    REMOVE_ENTRY = auto()
    REMOVE_ADDRESS = auto()
    REMOVE_DEVICE = auto()
    ADD_DEVICE = auto()
    CONFIGURE = auto()
    SET_UP = auto()
    ADD_ADDRESS = auto()
    ADD_DIRECT_ROUTE = auto()
    ADD_ENTRY = auto()


class _Step(NamedTuple):
    phase: Phase
    argv: list[str]


class Undo:
    """Collects what is left of one command's differences, and the commands that take it back."""

    def __init__(self) -> None:
        self.is_in_effect = False
        # False if something is left that no command can take back.
        self.is_complete = True
        # The devices that the commands so far remove, create, and bring up.
        self.removed: set[tuple[NetNs, str]] = set()
        self.created: set[tuple[NetNs, str]] = set()
        self.raised: set[tuple[NetNs, str]] = set()
        self._steps: list[_Step] = []

    def add(self, phase: Phase, ns: NetNs, *argv: str) -> None:
        """Add a command that runs in a namespace."""
        self.is_in_effect = True
        prefix = () if ns is ns.kernel.root else ("ip", "netns", "exec", ns.name)
        self._steps.append(_Step(phase, [*prefix, *argv]))

    def give_up(self) -> None:
        """Note that something is left of the change, and that no command takes it back."""
        self.is_in_effect = True
        self.is_complete = False

    def has_device(self, ns: NetNs, name: str) -> bool:
        """Return whether a device exists after the commands so far."""
        return name in ns.devices or (ns, name) in self.created

    def is_up(self, ns: NetNs, name: str) -> bool:
        """Return whether a device is up after the commands so far."""
        return (ns, name) in self.raised or (name in ns.devices and ns.devices[name].up)

    def commands(self) -> list[list[str]]:
        """Return the commands for the machine's shell; none unless they take back everything."""
        if not self.is_complete:
            return []
        return [step.argv for step in sorted(self._steps, key=lambda step: step.phase)]


class Difference(ABC):
    """What a command has changed in one part of a namespace."""

    def __init__(self, ns: NetNs) -> None:
        self.ns = ns

    @property
    @abstractmethod
    def size(self) -> int:
        """The number of rules, routes or other items that it keeps in memory."""

    @abstractmethod
    def effects(self) -> Iterator[KernelEffect]:
        """Yield what was added, removed or changed."""

    @abstractmethod
    def revert(self, undo: Undo) -> None:
        """Add the commands that take back what is left of it."""

    def can_be_suspended(self) -> bool:
        """Return whether ``suspended`` hides it from the whole packet path."""
        return False

    def suspended(self) -> AbstractContextManager[None]:
        """Hide it from imagined packets during a block."""
        return nullcontext()


class Values[K, V](Difference):
    """A difference of values by key, such as addresses; None stands for an absent value."""

    def __init__(self, ns: NetNs, changed: Mapping[K, tuple[V | None, V | None]]) -> None:
        """``changed`` has the value before and after the command for each key."""
        super().__init__(ns)
        self.changed = changed

    @property
    def size(self) -> int:
        """The number of keys."""
        return len(self.changed)

    def remaining(self, now: Callable[[K], V | None]) -> Iterator[tuple[K, V | None, V | None]]:
        """Yield each key that still has the command's value, its earlier value, and that one."""
        for key, (before, after) in self.changed.items():
            if now(key) == after:
                yield key, before, after


def compared[K, V](
    before: Mapping[K, V], after: Mapping[K, V]
) -> dict[K, tuple[V | None, V | None]]:
    """Return both values of each key that differs, in the order of ``before``."""
    if before == after:
        return {}
    pairs = {key: (before.get(key), after.get(key)) for key in (*before, *after)}
    return {key: pair for key, pair in pairs.items() if pair[0] != pair[1]}


def effect(
    kind: str, subject: Hashable, before: str, after: str, *, device: str = "", version: int = 0
) -> KernelEffect:
    """Return a ``KernelEffect``."""
    return {
        "kind": kind,
        "version": version,
        "subject": str(subject),
        "device": device,
        "before": before,
        "after": after,
        "netns": "",
    }


def exists(ns: NetNs) -> bool:
    """Return whether a namespace has not been deleted; deleting it removes its loopback device."""
    return bool(ns.devices)
