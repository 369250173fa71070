"""Scheduled faults: ``Cluster.schedule``.

A list in YAML.  Each entry begins ``at`` a time, and ends after ``for`` or with the schedule::

    - {at: 5s, for: 10s, cut: [web, client]}
    - {at: 20s, impair: [node-0, node-1], loss: 10, delay: 100ms}
    - {at: 30s, for: 5s, crash: node-1}
    - {at: 40s, incident: dns-race, nodes: node-0, probability: 30}
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import os
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go_duration import parse_duration_s
from podwire.emulator.base.single_error import single_error
from podwire.emulator.cluster.faults.injector import (
    MAX_DELAY_S,
    check_impairment,
    check_incident,
    check_process_fault,
    is_program,
)
from podwire.emulator.cluster.faults.targets import readings, split_names
from podwire.emulator.net.faults import MACHINE, Impairment
from podwire.emulator.testing.blocks import check_text

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable

    from podwire.emulator.testing.cluster_faults import ClusterFaults

Timetable = str | os.PathLike[str] | Iterable[Mapping[str, Any]]

LINKS: Final = ("cut", "impair")
MACHINES: Final = ("crash", "poweroff", "hang", "slow")
FAULTS: Final = (*LINKS, *MACHINES, "incident")
TIMES: Final = ("delay", "jitter")
# The keyword arguments of each fault's method.
OPTIONS: Final = {
    "cut": ("one_way", "namespace"),
    "impair": (
        *(name.removesuffix("_s") for name in Impairment._fields if name != "reason"),
        *("one_way", "namespace"),
    ),
    "slow": ("delay",),
    "incident": ("nodes", "probability"),
}


class Entry(NamedTuple):
    """One fault: ``lasts_s`` is None if it lasts for the whole schedule."""

    at_s: float
    lasts_s: float | None
    fault: str
    places: tuple[str, ...]
    options: dict[str, Any]

    @property
    def ends_s(self) -> float:
        """The planned end, rounded so that 100ms and 200ms add up to 300ms."""
        return math.inf if self.lasts_s is None else round(self.at_s + self.lasts_s, 9)


def read_timetable(timetable: Timetable) -> list[Entry]:
    """The entries of a file, a text of several lines or a list; raises UsageError."""
    entries: Any = timetable
    if isinstance(timetable, str | os.PathLike):
        is_text = isinstance(timetable, str) and "\n" in timetable
        text = str(timetable) if is_text else read_text_file(os.fspath(timetable))
        entries = next(iter(load_yaml(text)), [])
    if not isinstance(entries, list | tuple) or not all(isinstance(each, dict) for each in entries):
        raise UsageError(
            "a schedule must be a list of mappings, such as {at: 5s, for: 10s, cut: [a, b]}"
        )
    return [_entry(each, f"schedule[{number}]") for number, each in enumerate(entries)]


def _entry(fields: dict[str, Any], where: str) -> Entry:
    rest = dict(fields)
    at_s = _seconds(rest.pop("at", "0s"), f"{where}.at")
    lasts = rest.pop("for", None)
    faults = [name for name in FAULTS if name in rest]
    if len(faults) != 1:
        raise UsageError(f"{where}: expected one of {', '.join(FAULTS)}")
    places = rest.pop(faults[0])
    places = tuple(places) if isinstance(places, list | tuple) else (places,)
    are_names = all(isinstance(place, str | int) for place in places)
    if not 1 <= len(places) <= (2 if faults[0] in LINKS else 1) or not are_names:
        wanted = "one or two names" if faults[0] in LINKS else "one name"
        raise UsageError(f"{where}.{faults[0]}: expected {wanted}")
    for name in TIMES:
        if name in rest:
            rest[name] = _seconds(rest[name], f"{where}.{name}")
    lasts_s = None if lasts is None else _seconds(lasts, f"{where}.for")
    places = tuple(map(str, places))
    try:
        _check_options(faults[0], places, rest)
    except UsageError as error:
        raise UsageError(f"{where}: {error}") from None
    return Entry(at_s, lasts_s, faults[0], places, rest)


def _seconds(value: object, where: str) -> float:
    seconds = parse_duration_s(str(value))
    if seconds is None:
        raise UsageError(f"{where}: {value!r} is not a duration, such as 5s or 100ms")
    if seconds < 0:
        raise UsageError(f"{where}: {value!r} must not be negative")
    return round(seconds, 9)


def _check_options(fault: str, places: tuple[str, ...], options: dict[str, Any]) -> None:
    """Raise UsageError for everything that is invalid in any cluster."""
    known = OPTIONS.get(fault, ())
    for name in options:
        if name not in known:
            fields = ", ".join(("at", "for", *known))
            raise UsageError(f"{fault} has no field {name!r} (available: {fields})")
    if fault == "incident":
        check_incident(places[0], options.get("probability", 100))
        if (nodes := options.get("nodes")) is not None:
            check_text("nodes", nodes, "separate several names with commas: 'node-0,node-1'")
        return
    if fault in MACHINES:
        check_process_fault(places[0], fault, options.get("delay", MAX_DELAY_S))
        return
    if not isinstance(options.get("one_way", False), bool):
        raise UsageError(f"one_way must be true or false, got {options['one_way']!r}")
    check_text("namespace", namespace := options.get("namespace", "default"), "pass one name")
    sides = [split_names(place) for place in places]
    if not all(sides):
        raise UsageError(f"{fault}: a side of the link is empty")
    for name in itertools.chain(*sides):
        is_single = readings(name, namespace)[0].kind == MACHINE
        if is_single and len(sides) == 2 and all(name in side for side in sides):
            raise UsageError(f"{name} is on both sides of the link")
    if fault == "impair":
        settings = {
            f"{name}_s" if name in TIMES else name: value
            for name, value in options.items()
            if name not in OPTIONS["cut"]
        }
        check_impairment(Impairment(**settings))


def _targets(entry: Entry, canonical: Callable[[str], str]) -> set[str]:
    """Return the names that an entry affects; ``NODE/kube-proxy`` counts as its node."""
    names = (name for place in entry.places for name in split_names(place))
    return {canonical(name.partition("/")[0] if is_program(name) else name) for name in names}


def _stops_machine(entry: Entry) -> bool:
    return entry.fault in MACHINES and not is_program(entry.places[0])


def _predecessors(entries: list[Entry], canonical: Callable[[str], str]) -> list[list[int]]:
    """Return for each of the sorted entries the indexes of those that must have ended before it.

    Raises UsageError if faults of one machine overlap.
    """
    targets = [_targets(entry, canonical) for entry in entries]
    found: list[list[int]] = [[] for _ in entries]
    for (i, earlier), (j, later) in itertools.combinations(enumerate(entries), 2):
        if targets[i].isdisjoint(targets[j]):
            continue
        if earlier.ends_s <= later.at_s:
            found[j].append(i)
        elif _stops_machine(earlier) and _stops_machine(later):
            raise UsageError(
                f"schedule: {later.fault} of {later.places[0]} at {later.at_s:g} s overlaps its "
                f"{earlier.fault} at {earlier.at_s:g} s; end the earlier fault in time with 'for'"
            )
    return found


@contextlib.asynccontextmanager
async def keep_schedule(
    cluster: ClusterFaults, entries: list[Entry], canonical: Callable[[str], str]
) -> AsyncGenerator[None]:
    """Begin and end the faults while the block runs; ``canonical`` unifies the names of a node."""
    entries = sorted(entries, key=lambda entry: (entry.at_s, entry.ends_s))
    predecessors = _predecessors(entries, canonical)
    over, healed = asyncio.Event(), [asyncio.Event() for _ in entries]

    async def wait(seconds: float | None) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await over.wait()

    async def run_entry(index: int, entry: Entry) -> None:
        await wait(entry.at_s)
        for earlier in predecessors[index]:
            await healed[earlier].wait()
        if not over.is_set():
            async with getattr(cluster, entry.fault)(*entry.places, **entry.options):
                await wait(entry.lasts_s)
        healed[index].set()

    with single_error():
        async with asyncio.TaskGroup() as group:
            for index, entry in enumerate(entries):
                group.create_task(run_entry(index, entry), name=f"schedule.{entry.fault}")
            try:
                yield
            finally:
                over.set()
