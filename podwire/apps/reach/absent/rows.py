"""Selects and marks the connections of stand-ins for a report, and explains them; pure."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.absent.labels import OTHER
from podwire.apps.reach.absent.model import ANY_POD, namespace_in
from podwire.apps.reach.absent.population import MAX_STAND_INS
from podwire.apps.reach.core.report import OUTSIDE
from podwire.emulator.base.text.phrases import abridged

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Iterator, Sequence

    from podwire.apps.reach.absent.model import Choice, StandIn
    from podwire.apps.reach.core.report import Connection

# How many names a note lists.
MAX_NAMES: Final = 5


def reported(connections: Iterable[Connection], choice: Choice) -> tuple[Connection, ...]:
    """Return the connections that say something about the input, with those of stand-ins marked."""
    rows = []
    for row in connections:
        if row.source in choice.by_name or row.target in choice.by_name:
            if matters(row.source, row.target, choice):
                rows.append(replace(row, has_stand_in=True))
        else:
            rows.append(replace(row, has_stand_in=True) if row.target in choice.served else row)
    return tuple(rows)


def reported_changes(connections: Iterable[Connection], choice: Choice) -> tuple[Connection, ...]:
    """Return the ``reported`` rows of a diff, without those that a more general row implies."""
    rows = _without_repeats(reported(connections, choice), choice, "egress")
    return _without_repeats(rows, choice, "ingress")


def matters(source: str, target: str, choice: Choice) -> bool:
    """Return whether the input has one of the ends, or a policy that applies to their stand-ins."""
    if source in choice.names or target in choice.names:
        return True
    client, server = choice.by_name.get(source), choice.by_name.get(target)
    if client is not None and "egress" in client.restricted:
        return True
    return server is not None and "ingress" in server.restricted


def unreported_pairs(choice: Choice, names: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield the pairs with a stand-in about which a report with some ``names`` says nothing."""
    others = {*names, *choice.by_name, OUTSIDE} - choice.names
    for stand_in in choice.by_name:
        for other in others:
            for source, target in ((stand_in, other), (other, stand_in)):
                if not matters(source, target, choice):
                    yield source, target


def _without_repeats(
    rows: Sequence[Connection], choice: Choice, direction: str
) -> tuple[Connection, ...]:
    """Leave out the rows of a stand-in that has the same ones as the next more general stand-in.

    ``direction`` is egress for the stand-ins that are sources, and ingress for the targets.
    """

    def ends(row: Connection) -> tuple[str, str]:
        return (row.source, row.target) if direction == "egress" else (row.target, row.source)

    results: dict[tuple[str, str], set[Hashable]] = defaultdict(set)
    for row in rows:
        if row.has_stand_in:
            results[ends(row)].add((row.verdict, row.numbers))

    repeated = set()
    for (own, other), result in results.items():
        stand_in = choice.by_name.get(own)
        if stand_in is None or own == ANY_POD or direction in stand_in.restricted:
            continue
        if results.get((_more_general(stand_in, choice), other)) == result:
            repeated.add((own, other))
    return tuple(row for row in rows if ends(row) not in repeated)


def _more_general(stand_in: StandIn, choice: Choice) -> str:
    """Return any other pod of a stand-in's namespace if there is one, or else any other pod."""
    neighbor = f"{namespace_in(stand_in.name)}/stand-in/{OTHER}"
    return neighbor if neighbor != stand_in.name and neighbor in choice.by_name else ANY_POD


def notes_on(choice: Choice) -> Iterator[str]:
    """Yield what the report assumes about its stand-ins."""
    if any(stand_in.needs_policy for stand_in in choice.stand_ins):
        yield "Stand-ins for peers are assumed to have policies that allow their own traffic."
    numbers = set()
    for stand_in in choice.stand_ins:
        for (_, name), number in stand_in.pod.named_ports.items():
            numbers.add(f"{name}={number}")
    if numbers:
        yield f"The named ports of stand-ins are assumed: {abridged(sorted(numbers), MAX_NAMES)}."


def warnings_on(choice: Choice, running: Sequence[str]) -> Iterator[str]:
    """Yield why the report may miss connections, given the names of the stand-ins that ran."""
    if not choice.is_complete:
        yield (
            f"The policies need more than {MAX_STAND_INS} stand-ins or too long a search, so "
            "connections and changes that concern pods outside the input may be missing; check "
            "fewer policies at a time."
        )
    if missing := sorted(choice.by_name.keys() - running):
        yield (
            "Some stand-ins could not run, so their connections are missing: "
            f"{abridged(missing, MAX_NAMES)}."
        )
