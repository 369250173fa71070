"""Chooses the entries that explain a failure, out of a run of mostly healthy traffic (pure).

The bug has usually happened long before the test notices it, so the last entries are not enough.
The *anchors* are the faults and the messages that they disturbed, above all those that were
overtaken.  Each anchor lends a part of its score to the messages around it.  Of these, the nearest
of each *shape* (the sender, the receiver and the text without its numbers) gets the most, so that
one write is not crowded out by a hundred heartbeats.  Anchors of one shape also lose in value, so
that a flood of refused connections leaves room for others.
"""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.testing.messages.entries import Entry, Role
from podwire.testing.messages.preview import SHORT_LENGTH

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Sequence

# With notes and gaps, these take about 60 lines.
MAX_ENTRIES: Final = 36
# An entry is folded into an equal one among so many before it.
MAX_CYCLE: Final = 6
# So many entries before an anchor keep their exact order.
EXACT_BEFORE_ANCHOR: Final = 2
# So many anchors lend their scores, each to so many entries in either direction.
MAX_ANCHORS: Final = 60
MAX_REACH: Final = 400

_SCORES: Final = {Role.OVERTAKEN: 100, Role.FAULT: 85, Role.AFFECTED: 80, Role.UNRELATED: 35}
# What an anchor loses for each of its shape between it and the first or last one.
REPEATED_ANCHOR_LOSS: Final = 10
# Only the last so many faults are anchors.  Earlier ones appear as neighbors, and in the timeline.
MAX_FAULT_ANCHORS: Final = 14
# The test may have failed directly after its last messages.
END_SCORE: Final = 62
# What an entry loses for being only a neighbor of an anchor, for each nearer one of the same
# shape, for each nearer one between the same pods, and for concerning other pods than the anchor.
NEIGHBOR_LOSS: Final = 12
SHAPE_LOSS: Final = 20
ROUTE_LOSS: Final = 3
OTHER_PODS_LOSS: Final = 16
# Entries with less are omitted, even if there is room.
MIN_SCORE: Final = 45

_NUMBERS: Final = re.compile(r"[0-9a-f-]{8,}|\d+")
# Success and failure of HTTP are different shapes.
_STATUS: Final = re.compile(r"\d{3} ")


def folded(entries: Sequence[Entry]) -> list[Entry]:
    """Fold entries that repeat, alone or in a cycle, but not across a fault or a late message."""
    found: list[Entry] = []
    # Entries from this index on may take repetitions.
    open_from = 0
    for index, entry in enumerate(entries):
        if _is_barrier(entry):
            found.append(entry)
            open_from = len(found)
            continue
        upcoming = entries[index + 1 : index + 1 + EXACT_BEFORE_ANCHOR]
        reach = 1 if any(map(_is_barrier, upcoming)) else MAX_CYCLE
        candidates = range(max(open_from, len(found) - reach), len(found))
        equal = next((at for at in candidates if _key(found[at]) == _key(entry)), None)
        coming = {_key(each) for each in entries[index + 1 : index + MAX_CYCLE]}
        # Folding across an entry that occurs only once would hide what followed it.
        between = [] if equal is None else found[equal + 1 :]
        if equal is None or any(each.repeats == 1 and _key(each) not in coming for each in between):
            found.append(entry)
            continue
        first = found[equal]
        found[equal] = replace(
            first, repeats=first.repeats + 1, count=first.count + entry.count, until=entry.moment.at
        )
    return found


def _is_barrier(entry: Entry) -> bool:
    return not entry.sender or entry.partner is not None or entry.discarded_before > 0


def _key(entry: Entry) -> Hashable:
    return entry.sender, entry.receiver, entry.text, entry.reply, entry.request, entry.note


def select(entries: Sequence[Entry], limit: int = MAX_ENTRIES) -> set[Entry]:
    """Return at most ``limit`` entries; the two of a late message come together or not at all."""
    if len(entries) <= limit:
        return set(entries)
    shapes = [_shape(entry) for entry in entries]
    scores = _anchor_scores(entries, shapes)
    anchors = sorted(scores.items(), key=lambda item: (-item[1], -item[0]))[:MAX_ANCHORS]
    for index, score in anchors:
        before = range(index - 1, max(-1, index - 1 - MAX_REACH), -1)
        after = range(index + 1, min(len(entries), index + 1 + MAX_REACH))
        for neighbors in (before, after):
            _lend(score, entries[index].pods, neighbors, entries, shapes, scores)
    last = range(len(entries) - 1, max(-1, len(entries) - 1 - MAX_REACH), -1)
    _lend(END_SCORE, frozenset(), last, entries, shapes, scores)

    chosen: set[Entry] = set()
    for index in sorted(scores, key=lambda index: (-scores[index], -index)):
        entry = entries[index]
        wanted = {entry, entry.partner or entry} - chosen
        if scores[index] >= MIN_SCORE and len(chosen) + len(wanted) <= limit:
            chosen |= wanted
    return chosen


def with_single_gaps_filled(entries: Sequence[Entry], chosen: set[Entry]) -> set[Entry]:
    """Add each routine entry between two chosen ones, because its gap would also take a line."""
    singles = {
        entry
        for before, entry, after in zip(entries, entries[1:], entries[2:], strict=False)
        if entry.role is Role.ROUTINE and before in chosen and after in chosen
    }
    return chosen | singles


def _shape(entry: Entry) -> Hashable:
    status = _STATUS.match(entry.reply or entry.text)
    outline = _NUMBERS.sub(
        "", f"{entry.text[:SHORT_LENGTH]} {entry.reply[:SHORT_LENGTH]} {entry.note}"
    )
    return entry.sender, entry.receiver, status and status[0], outline


def _anchor_scores(entries: Sequence[Entry], shapes: Sequence[Hashable]) -> dict[int, int]:
    """Return the scores of the anchors by index; the first and last of a shape count most."""
    totals = Counter(shapes)
    seen: Counter[Hashable] = Counter()
    faults = [index for index, entry in enumerate(entries) if entry.role is Role.FAULT]
    early_faults = set(faults[:-MAX_FAULT_ANCHORS])
    scores = {}
    for index, (entry, shape) in enumerate(zip(entries, shapes, strict=True)):
        rank = min(seen[shape], totals[shape] - 1 - seen[shape])
        seen[shape] += 1
        if entry.role is not Role.ROUTINE and index not in early_faults:
            scores[index] = _SCORES[entry.role] - REPEATED_ANCHOR_LOSS * rank
    return scores


def _lend(
    score: int,
    pods: frozenset[str],
    neighbors: Iterable[int],
    entries: Sequence[Entry],
    shapes: Sequence[Hashable],
    scores: dict[int, int],
) -> None:
    """Raise the ``scores`` of the neighbors of an anchor, which are given nearest first."""
    nearer_shapes: Counter[Hashable] = Counter()
    nearer_routes: Counter[frozenset[str]] = Counter()
    for index in neighbors:
        entry, shape = entries[index], shapes[index]
        loss = NEIGHBOR_LOSS + SHAPE_LOSS * nearer_shapes[shape]
        loss += ROUTE_LOSS * nearer_routes[entry.pods]
        if pods and entry.pods and pods.isdisjoint(entry.pods):
            loss += OTHER_PODS_LOSS
        scores[index] = max(scores.get(index, 0), score - loss)
        if not nearer_shapes[shape]:
            nearer_routes[entry.pods] += 1
        nearer_shapes[shape] += 1
