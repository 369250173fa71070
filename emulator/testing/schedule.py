"""Faults by a timetable: ``Cluster.schedule``.

A list in YAML.  Each entry begins ``at`` a time, and ends after ``for`` or with the schedule::

    - {at: 5s, for: 10s, cut: [web, client]}
    - {at: 20s, impair: [node-0, node-1], loss: 10, delay: 100ms}
    - {at: 30s, for: 5s, crash: node-1}
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go_duration import parse_duration_s
from podwire.emulator.base.single_error import single_error

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterable, Mapping
    from contextlib import AbstractAsyncContextManager

    from podwire.emulator.testing.cluster_faults import ClusterFaults

    Timetable = str | os.PathLike[str] | Iterable[Mapping[str, Any]]

LINKS: Final = ("cut", "impair")
MACHINES: Final = ("crash", "poweroff", "hang", "slow")
TIMES: Final = ("delay", "jitter")


class Entry(NamedTuple):
    """One fault: ``lasts_s`` is None if it lasts for the whole schedule."""

    at_s: float
    lasts_s: float | None
    fault: str
    places: tuple[str, ...]
    options: dict[str, Any]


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
    faults = [name for name in (*LINKS, *MACHINES) if name in rest]
    if len(faults) != 1:
        raise UsageError(f"{where}: expected one of {', '.join((*LINKS, *MACHINES))}")
    places = rest.pop(faults[0])
    places = tuple(places) if isinstance(places, list | tuple) else (places,)
    if not 1 <= len(places) <= (2 if faults[0] in LINKS else 1) or None in places:
        wanted = "one or two names" if faults[0] in LINKS else "one name"
        raise UsageError(f"{where}.{faults[0]}: expected {wanted}")
    for name in TIMES:
        if name in rest:
            rest[name] = _seconds(rest[name], f"{where}.{name}")
    lasts_s = None if lasts is None else _seconds(lasts, f"{where}.for")
    return Entry(at_s, lasts_s, faults[0], tuple(map(str, places)), rest)


def _seconds(value: object, where: str) -> float:
    seconds = parse_duration_s(str(value))
    if seconds is None:
        raise UsageError(f"{where}: {value!r} is not a duration, such as 5s or 100ms")
    return seconds


@contextlib.asynccontextmanager
async def keep_schedule(cluster: ClusterFaults, entries: list[Entry]) -> AsyncGenerator[None]:
    """Begin and end the faults while the block runs; what fails in one is raised at its end."""
    over = asyncio.Event()

    async def run_entry(entry: Entry) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(entry.at_s):
                await over.wait()
                return
        async with _fault(cluster, entry):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(entry.lasts_s):
                    await over.wait()

    with single_error():
        async with asyncio.TaskGroup() as group:
            for entry in entries:
                group.create_task(run_entry(entry), name=f"schedule.{entry.fault}")
            try:
                yield
            finally:
                over.set()


def _fault(cluster: ClusterFaults, entry: Entry) -> AbstractAsyncContextManager[None]:
    make: Any = getattr(cluster, entry.fault)
    try:
        fault: AbstractAsyncContextManager[None] = make(*entry.places, **entry.options)
    except TypeError as error:
        raise UsageError(f"schedule: {entry.fault}: {error}") from None
    return fault
