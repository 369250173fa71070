"""Reads ``--schedule``, and derives what its faults do to a graph."""

from __future__ import annotations

import hashlib
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.compare.topology.core.periods import Effect
from podwire.cluster.faults.checks import SERVERS
from podwire.cluster.faults.targets import split_names
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.text.printable import printable
from podwire.emulator.net.fault_settings import TIMES, impairment_of
from podwire.emulator.net.faults import KUBE_PROXY
from podwire.testing.schedule import is_inline, read_timetable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.graphs.graph import Graph
    from podwire.testing.schedule import Entry

# Each start and end of a fault costs two echoes for every pair.
MAX_ENTRIES: Final = 200
MAX_NAME_LENGTH: Final = 80
MAX_LISTED_NODES: Final = 12


class Schedule(NamedTuple):
    """A schedule's YAML text, and its entries."""

    text: str
    entries: Sequence[Entry]

    @property
    def name(self) -> str:
        """The faults in words, so that the results of an edited file do not replace others."""
        name = printable("; ".join(map(_describe, self.entries))) or "no faults"
        if len(name) <= MAX_NAME_LENGTH:
            return name
        ending = f"... ({hashlib.sha256(name.encode()).hexdigest()[:8]})"
        return name[: MAX_NAME_LENGTH - len(ending)] + ending

    def effects(self, graph: Graph) -> list[Effect]:
        """Return the effect of each entry; raises UsageError for an unknown node or link."""
        return [_effect(entry, graph) for entry in self.entries]

    def daemon_nodes(self, graph: Graph) -> set[int]:
        """Return the nodes of which a daemon is stopped, so that peers may declare them failed."""
        places = (each.places[0].removeprefix("node/") for each in self.entries if each.kind.stops)
        hosts = (place.partition("/")[0] for place in places if "/" in place)
        return {node for host in hosts for node in _nodes(host, graph)}


def read_schedule(source: str, duration_s: float) -> Schedule:
    """Read a file or a YAML text; raises UsageError."""
    is_text = is_inline(source) or source.startswith("{")
    text = source if is_text else read_text_file(source)
    # A single entry needs no list around it.
    text = f"[{text}]\n" if source.startswith("{") else f"{text}\n"
    where = "--schedule" if is_text else f"--schedule {printable(source)}"
    try:
        entries = read_timetable(text)
    except UsageError as error:
        raise UsageError(f"{where}: {error}") from None
    if len(entries) > MAX_ENTRIES:
        raise UsageError(f"{where}: at most {MAX_ENTRIES} entries are allowed, got {len(entries)}")
    for entry in entries:
        if entry.kind.shape == "disruption":
            raise UsageError(f"{where}: {entry.kind} needs a workload, and a comparison has none")
        last_s = entry.at_s if math.isinf(entry.ends_s) else entry.ends_s
        if last_s >= duration_s:
            raise UsageError(
                f"{where}: '{printable(_describe(entry))}' needs a --duration of more than "
                f"{last_s:g}s, got {duration_s:g}s"
            )
    return Schedule(text, entries)


def arguments_of(entry: Entry) -> list[str]:
    """Return the arguments with which the subcommand of an entry's kind injects its fault."""
    words = [*entry.places]
    for name, value in entry.options.items():
        flag = f"--{name.replace('_', '-')}"
        if name == "nodes":
            words.append(value)
        elif value is True:
            words.append(flag)
        elif value:
            unit = "s" if name in TIMES else "bit" if name == "rate" else ""
            text = value if isinstance(value, str) else f"{value:f}".rstrip("0").rstrip(".")
            words.append(f"{flag}={text}{unit}")
    return words


def _describe(entry: Entry) -> str:
    lasting = "" if entry.lasts_s is None else f" for {entry.lasts_s:g}s"
    return f"{entry.kind} {' '.join(arguments_of(entry))} at {entry.at_s:g}s{lasting}"


def _effect(entry: Entry, graph: Graph) -> Effect:
    effect, kind = Effect(entry.at_s, entry.ends_s), entry.kind
    if kind.shape == "incident" or entry.places == (KUBE_PROXY,):
        return effect
    if kind.shape == "process":
        host, _, daemon = entry.places[0].removeprefix("node/").partition("/")
        sides = [_nodes(host, graph)]
        if daemon:
            return effect  # the kernel still forwards
    else:
        sides = [_nodes(place, graph) for place in entry.places]
    if not kind.lasts:
        return effect
    near = sides[0]
    far = sides[1] if len(sides) == 2 else frozenset(range(graph.nodes)) - near
    links = frozenset(link for link in graph.links if near & {*link} and far & {*link})
    is_linked = any(graph.carries(a, b) or graph.carries(b, a) for a in near for b in far)
    has_server = any(name in SERVERS for place in entry.places for name in split_names(place))
    if len(sides) == 2 and not is_linked and not has_server:
        raise UsageError(f"there is no link between {' and '.join(entry.places)}")
    if kind.stops:
        return effect._replace(links=links, stopped=near)
    settings = dict(kind.defaults) | entry.options
    settings.pop("one", None)
    spared = far - near if settings.get("one_way") else frozenset()
    return effect._replace(links=links, impairment=impairment_of(settings), spared=spared)


def _nodes(place: str, graph: Graph) -> frozenset[int]:
    """Return the nodes among a list of machines."""
    names = [*graph.numbers]
    given = [name.removeprefix("node/") for name in split_names(place)]
    for name in given:
        if name not in (*names, *SERVERS):
            listed = ", ".join(names[:MAX_LISTED_NODES])
            more = ", ..." if len(names) > MAX_LISTED_NODES else ""
            raise UsageError(f"unknown node {name!r} (available: {listed}{more})")
    return frozenset(graph.numbers[name] for name in given if name in names)
