"""Chooses the runs to try when the exact run of a replay file passes.

A replay file records one run, and its failure can depend on details that the next edit of the
program or the next release of Podwire changes.  ``{at: 0s, for: 2s, hang: worker-0}`` breaks a
lease only if ``worker-0`` has won the race for it.  If ``worker-1`` wins now, the run passes
although the bug is still there.  So a pass counts only if the run's *neighbors* pass too.  Each
undoes one kind of drift, or a combination:

- A *moved* run has the same faults on another replica, or on another node.
- An *aimed* run has them at their ``anchors``, wherever in time an edit has moved these lines.
- A *shifted* run has them slightly earlier or later, in case they were aimed between two requests.
- A *reseeded* run has another seed and other random delays, so races have other winners.

A neighbor never has another kind of fault, more faults or longer ones, and the ``Scope`` of its
block must permit each.  It is therefore a run that a search could have chosen, and that a correct
program passes.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.testing.search.core.generator import other_replicas
from podwire.testing.search.core.guide import JITTERS_US
from podwire.testing.search.core.reactor import MIN_DELAY_US
from podwire.testing.search.core.steps import MS, duration_text, in_order

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.testing.search.core.scope import Scope
    from podwire.testing.search.core.steps import Anchor, Step

# The regression test of a corrected program pays for all of them, each time.
MAX_NEIGHBORS: Final = 24
# So many moved runs come first, and so many aimed ones; then the kinds of neighbors take turns.
FIRST_MOVES: Final = 4
MAX_AIMED: Final = 8
# A request between two pods takes about 400 microseconds.
SHIFTS_US: Final = (400, -400, 800, -800, 200, -200, 1200, -1200, 2000, -2000)
# Reseeded runs take these in turn, in case the program has become slower or faster.
RESEEDED_SHIFTS_US: Final = (0, 0, 10 * MS, 100 * MS, -10 * MS, -100 * MS)
# They also take these in turn; 0 only orders simultaneous events.
RESEEDED_JITTERS_US: Final = (0, *JITTERS_US)


class Neighbor(NamedTuple):
    """A run of a test; ``Replay`` explains the seeds and the delays."""

    steps: tuple[Step, ...]
    seed: int
    setup_seed: int | None = None
    jitter_us: int | None = None
    # Phrases for the user on how it differs from the recorded run.
    differences: tuple[str, ...] = ()
    # Whether the faults begin at their anchors instead of at their times.
    is_aimed: bool = False


def neighbors(
    recorded: Neighbor, scopes: Sequence[Scope], pod_nodes: Mapping[str, str]
) -> list[Neighbor]:
    """Return up to MAX_NEIGHBORS distinct runs near the recorded one, the most promising first.

    ``scopes`` has what each block permits now, and ``pod_nodes`` the nodes that pods had then.
    """
    moved = []
    for renaming in _renamings(recorded.steps, scopes, pod_nodes):
        run = _moved(recorded, renaming)
        if not forbidden(run.steps, scopes):
            moved.append(run)
    unmoved = [] if forbidden(recorded.steps, scopes) else [recorded]
    bases = [*unmoved, *moved[:FIRST_MOVES]]
    if not bases:
        return []

    series = (_shifted_runs(bases[:1]), _reseeded_runs(bases), _shifted_runs(bases[1:]))
    aimed = itertools.islice(_in_turns([_aimed_runs(base) for base in bases]), MAX_AIMED)
    candidates = [*moved[:FIRST_MOVES], *aimed, *_in_turns([*series, moved[FIRST_MOVES:]])]
    seen = {_identity(recorded)}
    chosen = []
    for run in candidates:
        if _identity(run) not in seen:
            seen.add(_identity(run))
            chosen.append(run)
    return chosen[:MAX_NEIGHBORS]


def forbidden(steps: Iterable[Step], scopes: Sequence[Scope]) -> list[Step]:
    """Return the faults that their blocks do not permit, among the blocks that have begun."""
    entered = [step for step in steps if step.block < len(scopes)]
    return [step for step in entered if not scopes[step.block].permits(step)]


def _identity(run: Neighbor) -> Neighbor:
    """Return a value that is equal for runs with the same effect."""
    steps = []
    for step in in_order(run.steps):
        sides = [",".join(sorted(place.split(","))) for place in step.places]
        if "one_way" not in step.option_names:
            sides.sort()
        # The values of options need not be hashable.
        options = (("", repr(step.options)),)
        anchor = step.anchor if run.is_aimed else None
        steps.append(step._replace(places=tuple(sides), options=options, anchor=anchor))
    return run._replace(steps=tuple(steps), differences=())


def _in_turns(series: Sequence[Iterable[Neighbor]]) -> Iterator[Neighbor]:
    """Yield the first run of each series, then the second of each, and so on."""
    for runs in itertools.zip_longest(*series):
        yield from (run for run in runs if run is not None)


def _renamings(
    steps: Sequence[Step], scopes: Sequence[Scope], pod_nodes: Mapping[str, str]
) -> Iterator[dict[str, str]]:
    """Yield replacements for the names in a schedule: first the nodes to which pods have moved."""
    names = sorted({name for step in steps for name in step.names})
    pods = sorted({name for scope in scopes for name in scope.targets.by_replica().programs})
    # Without the block's arguments, another node may run something that must not fail.
    known = [scope.targets for scope in scopes if not scope.is_guessed]
    nodes = sorted({node for targets in known for node in targets.peers})
    hosts = sorted({pair for targets in known for pair in targets.hosts})

    followed: dict[str, str] = {}
    for pod, node in hosts:
        old_node = pod_nodes.get(pod)
        if old_node in names and node not in followed.values():
            followed.setdefault(old_node, node)
    if any(old != new for old, new in followed.items()):
        yield followed

    # Two names are exchanged, so that faults on different targets stay on different targets.
    for name in names:
        for other in other_replicas(name, pods):
            yield {name: other, other: name}
    for name in names:
        if name in nodes:
            yield from ({name: other, other: name} for other in nodes if other != name)


def _moved(run: Neighbor, renaming: Mapping[str, str]) -> Neighbor:
    steps = []
    replaced: dict[str, str] = {}
    for step in run.steps:
        places = []
        for place in step.places:
            places.append(",".join(renaming.get(name, name) for name in place.split(",")))
        anchor = step.anchor
        if anchor is not None and anchor.line.pod in renaming:
            anchor = anchor._replace(line=anchor.line._replace(pod=renaming[anchor.line.pod]))
        steps.append(step._replace(places=tuple(places), anchor=anchor))
        replaced |= {old: new for old, new in renaming.items() if old in step.names and old != new}
    differences = [f"{new} instead of {old}" for old, new in sorted(replaced.items())]
    return run._replace(steps=tuple(steps), differences=tuple(differences))


def _aimed_runs(base: Neighbor) -> Iterator[Neighbor]:
    """Yield the run with the recorded anchors, and then runs in which one of these varies."""
    steps = in_order(base.steps)
    series: list[list[Neighbor]] = []
    for index, step in reversed([*enumerate(steps)]):
        if step.anchor is None:
            continue
        if not series:
            yield _aimed(base, index, step.anchor)
        series.append([_aimed(base, index, anchor) for anchor in _variations(step.anchor)])
    yield from _in_turns(series)


def _variations(anchor: Anchor) -> list[Anchor]:
    """Return anchors at other hits of the same line, and directly after the line."""
    found = [anchor._replace(offset_us=MIN_DELAY_US)]
    # An edit may have added or removed a few hits, or so many that only the first are certain.
    for hit in (anchor.hit + 1, anchor.hit - 1, 1, anchor.hit + 2, anchor.hit - 2, 2, 3):
        if hit >= 1:
            found.append(anchor._replace(hit=hit))
    return [each for each in dict.fromkeys(found) if each != anchor]


def _aimed(run: Neighbor, index: int, anchor: Anchor) -> Neighbor:
    """Return an aimed run in which the fault with an index has this anchor."""
    steps = [*in_order(run.steps)]
    steps[index] = steps[index]._replace(anchor=anchor)
    subject = "the fault" if len(steps) == 1 else f"the faults at their lines, number {index + 1}"
    line = anchor.line
    difference = (
        f"{subject} {duration_text(anchor.offset_us)} after hit {anchor.hit} of `{line.code}` "
        f"({line.file}, in {line.pod or 'the test'})"
    )
    differences = (*run.differences, difference)
    return run._replace(steps=tuple(steps), differences=differences, is_aimed=True)


def _shifted_runs(bases: Sequence[Neighbor]) -> Iterator[Neighbor]:
    """Yield runs with all faults shifted, or only the last, which is often the aimed one."""
    for shift_us in SHIFTS_US:
        for base in bases:
            yield _shifted(base, shift_us)
            if len(base.steps) > 1:
                yield _shifted(base, shift_us, only_last=True)


def _shifted(run: Neighbor, shift_us: int, *, only_last: bool = False) -> Neighbor:
    steps = [*in_order(run.steps)]
    for index in range(len(steps) - 1 if only_last else 0, len(steps)):
        steps[index] = steps[index]._replace(at_us=max(0, steps[index].at_us + shift_us))
    if in_order(steps) == in_order(run.steps):
        return run
    subject = "the last fault" if only_last else "the faults" if len(steps) > 1 else "the fault"
    difference = (
        f"{subject} {duration_text(abs(shift_us))} {'later' if shift_us > 0 else 'earlier'}"
    )
    return run._replace(steps=in_order(steps), differences=(*run.differences, difference))


def _reseeded_runs(bases: Sequence[Neighbor]) -> Iterator[Neighbor]:
    """Yield runs with other seeds, which also apply before the first block, where races begin."""
    for number in range(MAX_NEIGHBORS):
        round_number, base_index = divmod(number, len(bases))
        shift_us = RESEEDED_SHIFTS_US[round_number % len(RESEEDED_SHIFTS_US)]
        base = _shifted(bases[base_index], shift_us)
        seed = base.seed + number + 1
        jitter_us = RESEEDED_JITTERS_US[round_number % len(RESEEDED_JITTERS_US)]
        difference = f"seed {seed} instead of {base.seed}"
        if jitter_us:
            difference += f", with random delays of up to {duration_text(jitter_us)}"
        yield Neighbor(base.steps, seed, None, jitter_us, (*base.differences, difference))
