"""What each machine reports about its processes, and how the others keep their copies current.

A machine sends its whole report once per connection, and then only the processes that changed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from podwire.emulator.net.topology import State


class Process(TypedDict):
    """A component, as the supervisor of its machine sees it."""

    pid: int
    ready: bool
    restarts: int
    last_exit: str
    # Without regard to its fault.
    state: State
    # The kind of its injected fault, or "", and the delay of a slow process.
    injected: str
    delay_s: float
    # The LoadBalancer addresses that it announces.
    floating: list[int]
    # The address of the laptop, which is not in the roster; 0 for all others.
    ip: int


class Report(TypedDict):
    """All processes of a machine, or the changed ones; None stands for one that was removed."""

    # Identifies one run of the supervisor, in which ``serial`` increases with each change.
    boot: str
    serial: int
    is_whole: bool
    processes: dict[str, Process | None]


def difference(
    old: Mapping[str, Process | None], new: Mapping[str, Process | None]
) -> dict[str, Process | None]:
    """Return the processes that differ."""
    return {name: new.get(name) for name in {**old, **new} if old.get(name) != new.get(name)}


def merged(earlier: Report | None, later: Report) -> Report:
    """Return one report with the effect of two consecutive ones."""
    if earlier is None or later["is_whole"]:
        return later
    processes = earlier["processes"] | later["processes"]
    if earlier["is_whole"]:
        processes = {name: each for name, each in processes.items() if each is not None}
    return {**later, "is_whole": earlier["is_whole"], "processes": processes}


class Reports:
    """The latest whole report of each machine."""

    def __init__(self) -> None:
        self.by_machine: dict[str, Report] = {}

    def apply(self, machine: str, report: Report) -> dict[str, Process | None]:
        """Take a report unless a newer one has overtaken it; return the processes that changed."""
        known = self.by_machine.get(machine)
        if known is not None and known["boot"] == report["boot"]:
            if report["serial"] <= known["serial"]:
                return {}
        elif not report["is_whole"]:
            return {}
        now = self.by_machine[machine] = merged(known, report)
        return difference({} if known is None else known["processes"], now["processes"])

    def process(self, machine: str, name: str) -> Process | None:
        """Return a machine's process; None if it has not reported one of this name."""
        report = self.by_machine.get(machine)
        return None if report is None else report["processes"].get(name)

    def forget(self, machines: Collection[str]) -> None:
        """Drop the reports of removed machines."""
        for name in machines:
            self.by_machine.pop(name, None)
