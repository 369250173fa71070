"""Scheduled faults: ``Cluster.schedule``.

A list in YAML.  Each entry begins ``at`` a time, and ends after ``for`` or with the schedule::

    - {at: 5s, for: 10s, cut: [web, client]}
    - {at: 20s, impair: [node-0, node-1], loss: 10, delay: 100ms}
    - {at: 30s, for: 5s, crash: node-1}
    - {at: 40s, incident: dns-race, nodes: node-0, probability: 30%}
    - {at: 50s, reset: [web, client]}
    - {at: 60s, rollout_restart: deployment/web}
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import os
import re
from collections.abc import Iterable, Mapping
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.cluster.faults.checks import (
    SERVERS,
    check_impairment,
    check_incident,
    check_process_fault,
    is_program,
)
from podwire.cluster.faults.misses import OPT_OUT, MissedFaultError
from podwire.cluster.faults.targets import UnknownTargetError, readings, split_names
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.single_error import single_error
from podwire.emulator.net.fault_settings import TIMES, impairment_of, parse_setting
from podwire.emulator.net.faults import DNS, KUBE_PROXY, MACHINE
from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.blocks import check_text

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable
    from contextlib import AbstractAsyncContextManager

    from podwire.cluster.faults.injector import Injector
    from podwire.emulator.base.fault_kinds import FaultKind
    from podwire.testing.cluster_faults import ClusterFaults
    from podwire.testing.injected_fault import InjectedFault

Timetable = str | os.PathLike[str] | Iterable[Mapping[str, Any]]

# Anything longer is a mistake, even in virtual time.
MAX_DURATION_S: Final = 30 * 24 * 3600
# How similar an unknown name must be to that of a machine to count as a typo.
TYPO_SIMILARITY: Final = 0.75


class Entry(NamedTuple):
    """One fault: ``lasts_s`` is None if it lasts for the whole schedule."""

    at_s: float
    lasts_s: float | None
    kind: FaultKind
    # The target, the name of an incident, or one or two sides of a link.
    places: tuple[str, ...]
    options: dict[str, Any]

    @property
    def ends_s(self) -> float:
        """The planned end, rounded so that 100ms and 200ms add up to 300ms."""
        if not self.kind.lasts:
            return self.at_s
        return math.inf if self.lasts_s is None else round(self.at_s + self.lasts_s, 9)


def read_timetable(timetable: Timetable) -> list[Entry]:
    """Return the entries of a file, a YAML text or a list; raises UsageError."""
    entries: Any = timetable
    if isinstance(timetable, str | os.PathLike):
        entries = _load(timetable)
    elif isinstance(entries, Iterable) and not isinstance(entries, Mapping):
        entries = [*timetable]
    if not isinstance(entries, list) or not all(isinstance(each, Mapping) for each in entries):
        raise UsageError(
            "a schedule must be a list of mappings, such as {at: 5s, for: 10s, cut: [a, b]}"
        )
    found = [_entry(each, f"schedule[{number}]") for number, each in enumerate(entries)]
    # Which other names are machines turns out when the block is entered.
    _predecessors(_sorted(found), str, lambda name: bool(re.fullmatch(r"node-\d+", name)))
    return found


def is_inline(source: str) -> bool:
    """Return whether a string is a schedule's YAML text, and not the path of its file."""
    return "\n" in source or source.startswith(("- ", "[{", "[]"))


def is_replay(timetable: Timetable) -> bool:
    """Return whether a valid timetable is a replay file, whose faults a search has drawn."""
    return isinstance(timetable, str | os.PathLike) and isinstance(_document(timetable)[1], Mapping)


def _document(source: str | os.PathLike[str]) -> tuple[str, object]:
    """Return the name of a source for errors, and its YAML document."""
    is_text = isinstance(source, str) and is_inline(source)
    where = "schedule" if is_text else os.fspath(source)
    text = str(source) if is_text else read_text_file(where)
    try:
        documents = [each for each in load_yaml(text) if each is not None]
    except UsageError as error:
        raise UsageError(f"{where}: {error}") from None
    if len(documents) > 1:
        raise UsageError(
            f"{where}: expected one YAML document, got {len(documents)}; remove the '---' lines"
        )
    return where, documents[0] if documents else []


def _load(source: str | os.PathLike[str]) -> object:
    where, document = _document(source)
    if not isinstance(document, Mapping) or "faults" not in document:
        return document
    faults = faults_with_blocks(document["faults"])  # of a replay file
    if len({block for block, _ in faults}) > 1:
        raise UsageError(
            f"{where}: has faults of several chaos() blocks; use --podwire-replay, or the "
            "marker's replay="
        )
    return [fields for _, fields in faults]


def faults_with_blocks(faults: object) -> list[tuple[int, dict[str, Any]]]:
    """Return the entries of a replay file's ``faults``, each with the number of its block."""
    if not isinstance(faults, list) or not all(isinstance(each, Mapping) for each in faults):
        raise UsageError("faults: expected a list of mappings, such as {at: 5s, cut: [a, b]}")
    found = [(fields.pop("block", 1), fields) for fields in map(dict, faults)]
    for number, (block, _) in enumerate(found):
        if type(block) is not int or block < 1:
            raise UsageError(f"faults[{number}].block: expected 1 or more, got {block!r}")
    return found


def _entry(fields: Mapping[str, Any], where: str) -> Entry:
    rest = dict(fields)
    at_s = _seconds(rest.pop("at", "0s"), f"{where}.at")
    lasts_s = _seconds(rest.pop("for"), f"{where}.for") if "for" in rest else None
    if lasts_s == 0:
        raise UsageError(f"{where}.for: must be more than 0s; omit it for a fault that stays")
    faults = [name for name in KINDS if name in rest]
    if len(faults) > 1:
        raise UsageError(
            f"{where}: expected one of {', '.join(KINDS)}, got {' and '.join(faults)}; "
            "write an entry for each"
        )
    if not faults:
        hint = next(filter(None, (_suggest(name, KINDS) for name in rest)), "")
        raise UsageError(f"{where}: expected one of {', '.join(KINDS)}{hint}")
    kind = KINDS[faults[0]]
    places = rest.pop(kind.name)
    places = tuple(places) if isinstance(places, list | tuple) else (places,)
    are_names = all(type(place) is int or (isinstance(place, str) and place) for place in places)
    if not 1 <= len(places) <= (2 if kind.has_sides else 1) or not are_names:
        wanted = "one or two names" if kind.has_sides else "one name"
        raise UsageError(f"{where}.{kind}: expected {wanted}")
    if not kind.lasts and lasts_s is not None:
        raise UsageError(f"{where}: {kind} has no field 'for': it happens once")
    for name in TIMES:
        if name in rest:
            rest[name] = _seconds(rest[name], f"{where}.{name}")
    places = tuple(map(str, places))
    try:
        _check_fields(kind, rest)
        options = {name: parse_setting(name, value) for name, value in rest.items()}
        if kind.name == "cut" and "loss" in options:  # as in 'podwire cut --loss'
            if options["loss"] == 0:
                raise UsageError("cut: loss must be more than 0%; omit it to drop all packets")
            kind = KINDS["impair"]
        _check_options(kind, places, dict(kind.defaults) | options)
    except UsageError as error:
        raise UsageError(f"{where}: {error}") from None
    return Entry(at_s, lasts_s, kind, places, options)


def _seconds(value: object, where: str) -> float:
    seconds = parse_duration_s(str(value))
    if seconds is None:
        # YAML may have changed the spelling of a number: 010 is 8.
        what = "a number without a unit" if type(value) in (int, float) else repr(value)
        raise UsageError(f"{where}: {what} is not a duration, such as 5s or 100ms")
    if seconds < 0:
        raise UsageError(f"{where}: {value!r} must not be negative")
    if seconds > MAX_DURATION_S:
        raise UsageError(f"{where}: {value!r} must be at most {MAX_DURATION_S // 3600}h")
    return round(seconds, 9)


def _suggest(name: object, known: Iterable[str]) -> str:
    close = get_close_matches(str(name).lower(), [*known], 1)
    return f"; did you mean {close[0]!r}?" if close else ""


def _check_fields(kind: FaultKind, options: Mapping[str, Any]) -> None:
    known = ("at", *(("for",) if kind.lasts else ()), *kind.options)
    for name in options:
        if name not in known:
            raise UsageError(
                f"{kind} has no field {name!r} (available: {', '.join(known)})"
                f"{_suggest(name, known)}"
            )


def _check_options(kind: FaultKind, places: tuple[str, ...], options: dict[str, Any]) -> None:
    """Raise UsageError for everything that is invalid in any cluster."""
    for name in ("one_way", "one", "silent"):
        if not isinstance(options.get(name, False), bool):
            raise UsageError(f"{name} must be true or false, got {options[name]!r}")
    check_text("namespace", namespace := options.get("namespace", "default"), "pass one name")
    if kind.shape == "incident":
        check_incident(places[0], options["probability"])
        if (nodes := options.get("nodes")) is not None:
            check_text("nodes", nodes, "separate several names with commas: 'node-0,node-1'")
        return
    if kind.shape == "process":
        check_process_fault(places[0], kind, parse_setting("delay", options.get("delay", 0)))
    if not kind.has_sides:
        if len(split_names(places[0])) != 1:
            raise UsageError(f"{kind}: expected one name; write an entry for each")
        readings(places[0], namespace)
        return
    sides = [split_names(place) for place in places]
    if not all(sides):
        raise UsageError(f"{kind}: a side of the link is empty")
    for name in itertools.chain(*sides):
        is_single = readings(name, namespace)[0].kind == MACHINE
        if is_single and len(sides) == 2 and all(name in side for side in sides):
            raise UsageError(f"{name} is on both sides of the link")
    if kind.shape == "link":
        check_impairment(impairment_of(options))


def _targets(entry: Entry) -> set[str]:
    """Return the names that an entry affects; ``NODE/kube-proxy`` counts as its node."""
    names = (name.removeprefix("node/") for place in entry.places for name in split_names(place))
    return {name.partition("/")[0] if is_program(name) else name for name in names}


def _sorted(entries: Iterable[Entry]) -> list[Entry]:
    return sorted(entries, key=lambda entry: (entry.at_s, entry.ends_s))


def _predecessors(
    entries: list[Entry],
    canonical: Callable[[str], str],
    is_machine: Callable[[str], bool],
    members: Callable[[str], list[str]] = lambda name: [name],
) -> list[list[int]]:
    """Return for each of the sorted entries the indexes of those that must have ended before it.

    ``members`` expands zones and racks.  Raises UsageError if faults of one machine overlap.
    """
    targets = [
        {canonical(each) for name in _targets(entry) for each in members(name)} for entry in entries
    ]
    stops_machine = [
        entry.kind.shape == "process" and (name in SERVERS or is_machine(members(name)[0]))
        for entry in entries
        for name in [entry.places[0].removeprefix("node/")]
    ]
    drains = [entry.kind.name == "drain" for entry in entries]
    found: list[list[int]] = [[] for _ in entries]
    for (i, earlier), (j, later) in itertools.combinations(enumerate(entries), 2):
        if targets[i].isdisjoint(targets[j]):
            continue
        if earlier.ends_s <= later.at_s:
            found[j].append(i)
        elif (stops_machine[i] and stops_machine[j]) or (drains[i] and drains[j]):
            raise UsageError(
                f"schedule: {later.kind} of {later.places[0]} at {later.at_s:g} s overlaps its "
                f"{earlier.kind} at {earlier.at_s:g} s; end the earlier fault in time with 'for'"
            )
    return found


async def _check_in_advance(injector: Injector, entries: list[Entry]) -> list[Entry]:
    """Check all names, and return the entries whose pods the block may still create."""
    unresolved = []
    fixed = [*injector.places, KUBE_PROXY, DNS]
    for number, entry in enumerate(entries):
        try:
            await injector.plan(entry.kind, *entry.places, **entry.options)
        except UsageError as error:
            if (
                not isinstance(error, UnknownTargetError)
                or not entry.at_s
                or entry.kind.machines_only
                or error.name.startswith("node/")
                or get_close_matches(error.name, fixed, 1, TYPO_SIMILARITY)
            ):
                raise UsageError(f"schedule[{number}]: {error}") from None
            unresolved.append(entry)
    return unresolved


def call_on_time(
    loop: asyncio.AbstractEventLoop, when: float, callback: Callable[[], object]
) -> asyncio.Handle:
    """Call a function at a time of the loop.

    In virtual time, it and the tasks that it wakes run at exactly that time, ahead of all others.
    """
    if isinstance(loop, SimLoop):
        return loop.call_at_instant(when, callback)
    return loop.call_at(when, callback)


async def wait_for(event: asyncio.Event, seconds: float | None) -> None:
    """Return when the event is set, or after ``seconds``, as punctually as ``call_on_time``."""
    if seconds is None:
        await event.wait()
        return
    loop = asyncio.get_running_loop()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(None) as limit:
            # A deadline in the past ends the wait immediately.
            timer = call_on_time(loop, loop.time() + seconds, lambda: limit.reschedule(-math.inf))
            try:
                await event.wait()
            finally:
                timer.cancel()


async def inject(
    cluster: ClusterFaults,
    entry: Entry,
    while_active: Callable[[], Awaitable[object]],
    *,
    may_miss: bool = True,
) -> InjectedFault | None:
    """Inject an entry's fault now; if it lasts, heal it when ``while_active`` has returned.

    For a link fault, return the object that has its count.
    """
    injecting = getattr(cluster, entry.kind.name)(*entry.places, **entry.options, may_miss=may_miss)
    if not entry.kind.lasts:
        await injecting
        return None
    block: AbstractAsyncContextManager[InjectedFault | None] = injecting
    async with block as injected:
        await while_active()
    return injected


@contextlib.asynccontextmanager
async def keep_schedule(
    cluster: ClusterFaults,
    entries: list[Entry],
    canonical: Callable[[str], str],
    injector: Callable[[], Awaitable[Injector]],
    *,
    may_miss: bool,
    is_replay: bool,
) -> AsyncGenerator[None]:
    """Begin and end the faults while the block runs; ``canonical`` unifies the names of a node.

    The block waits for the lasting faults at 0 s, or its first packets would escape them.  That of
    a replay does not, because a search injects its faults into a block that is already running.
    """
    __tracebackhide__ = True
    first = await injector()
    unresolved = await _check_in_advance(first, entries)
    entries = _sorted(entries)
    predecessors = _predecessors(entries, canonical, first.is_machine, first.members)
    over, healed = asyncio.Event(), [asyncio.Event() for _ in entries]
    misses: dict[int, str] = {}
    awaited = {
        index: asyncio.Event()
        for index, entry in enumerate(entries)
        if entry.kind.lasts and not (entry.at_s or predecessors[index] or is_replay)
    }

    async def while_active(index: int) -> None:
        if index in awaited:
            awaited[index].set()
        await wait_for(over, entries[index].lasts_s)

    async def run_entry(index: int, entry: Entry) -> None:
        await wait_for(over, entry.at_s)
        for earlier in predecessors[index]:
            await healed[earlier].wait()
        if over.is_set():
            misses[index] = (
                f"the fault '{entry.kind} {' '.join(entry.places)}' never began, because the block "
                f"ended first.\nLower 'at', or keep the block running for longer.\n{OPT_OUT}"
            )
        else:
            if entry in unresolved:
                unresolved.remove(entry)
            try:
                await inject(cluster, entry, lambda: while_active(index), may_miss=may_miss)
            except MissedFaultError as error:
                misses[index] = str(error)  # the block continues, and may have its own error
        healed[index].set()
        if index in awaited:
            awaited[index].set()

    with single_error(), cluster._journal.block("schedule"):
        async with asyncio.TaskGroup() as group:
            for index, entry in enumerate(entries):
                group.create_task(run_entry(index, entry), name=f"schedule.{entry.kind}")
            try:
                await asyncio.sleep(0)  # the tasks set their timers before the block begins
                for has_begun in awaited.values():
                    await has_begun.wait()
                yield
            finally:
                over.set()
    # A block that ends early must not hide a misspelled pod.
    for entry in unresolved:
        await (await injector()).plan(entry.kind, *entry.places, **entry.options)
    if misses and not (may_miss or cluster._chaos.injected):
        texts = (f"at {entries[index].at_s:g} s, {misses[index]}" for index in sorted(misses))
        raise MissedFaultError("schedule: " + "\n\n".join(texts))
