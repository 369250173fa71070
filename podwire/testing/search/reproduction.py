"""Runs a replay file's run and, if that passes, its ``core/neighbors``, until one fails."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.clock import unfrozen_s
from podwire.testing.search.core.guide import Choice
from podwire.testing.search.core.neighbors import Neighbor, forbidden, neighbors
from podwire.testing.search.core.steps import in_order
from podwire.testing.search.explorer import real_limit_s, virtual_limit_s
from podwire.testing.search.runs import Outcome, Run
from podwire.testing.search.shrinking import with_teardown
from podwire.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.testing.search.core.scope import Scope
    from podwire.testing.search.core.steps import Step
    from podwire.testing.search.replay_file import Replay
    from podwire.testing.search.workers import Workers


class Reproduction(NamedTuple):
    """The result of the attempts to reproduce a failure."""

    # The run to report: one that failed, or else the file's.
    run: Run
    outcome: Outcome | Died
    # How it differs from the file's run; empty for that run itself.
    differences: tuple[str, ...] = ()
    # If no run failed: how many passed, including the file's.
    passed: int = 0
    # The file's faults that the test's blocks do not permit.
    forbidden: tuple[Step, ...] = ()
    # Whether the file's run failed only when it was repeated, because of what other runs left.
    has_leftovers: bool = False


def run_of(replay: Replay, limit_s: int | None) -> Run:
    """Return the run that a replay file records."""
    assert replay.seed is not None
    choice = Choice(replay.seed, replay.jitter_us, replay.steps)
    return Run(choice, limit_s, lengths_s=None, setup_seed=replay.setup_seed)


def reproduce(
    workers: Workers[Run, Outcome], replay: Replay, limit_s: int | None, *, is_guessed: bool = False
) -> Reproduction:
    """Return the first run with the file's failure, or else the first with any, or else the file's.

    ``limit_s`` is the limit for the virtual time of a run.  See ``Scope`` for ``is_guessed``.
    """
    began_at = unfrozen_s()
    exact_run = run_of(replay, limit_s)
    ((_, exact),) = workers.results([exact_run])
    if isinstance(exact, Died):
        return Reproduction(exact_run, exact)
    scopes = _scopes(exact, is_guessed)
    not_permitted = tuple(forbidden(replay.steps, scopes))
    if exact.failure or exact.is_skipped:
        return Reproduction(exact_run, exact, forbidden=not_permitted)
    if any(step.block >= len(exact.scopes) for step in replay.steps):
        # The test no longer has the block, so no neighbor would get its faults either.
        return Reproduction(exact_run, exact, passed=1)
    workers.limit_s = real_limit_s(unfrozen_s() - began_at)

    recorded = Neighbor(replay.steps, exact_run.choice.seed, replay.setup_seed, replay.jitter_us)
    nearby = neighbors(recorded, scopes, dict(replay.pod_nodes))
    nearby_limit_s = limit_s or virtual_limit_s(exact.virtual_s)
    found, passed = _first_failure(workers, nearby, nearby_limit_s, replay, is_guessed)
    if found is None:
        return Reproduction(exact_run, exact, passed=1 + passed, forbidden=not_permitted)

    # State outside the forks, such as a server's, would fail any later run.
    ((_, again),) = workers.results([exact_run])
    if isinstance(again, Outcome) and again.failure:
        return Reproduction(exact_run, again, has_leftovers=True)
    return found


def with_anchors(workers: Workers[Run, Outcome], run: Run) -> Run:
    """Repeat a failed run, and return it with the anchors of its faults, for its replay file."""
    if not run.choice.steps:
        return run
    ((_, outcome),) = workers.results([run._replace(finds_anchors=True, skips_teardown=False)])
    if isinstance(outcome, Died) or len(outcome.anchored) != len(run.choice.steps):
        return run
    return run.having(steps=outcome.anchored)


def _first_failure(
    workers: Workers[Run, Outcome],
    nearby: Sequence[Neighbor],
    limit_s: int,
    replay: Replay,
    is_guessed: bool,
) -> tuple[Reproduction | None, int]:
    """Run neighbors; return the failure to report, if any, and how many of them passed."""
    passed = 0
    other_failure = None
    results = workers.results(_runs(nearby, limit_s), replacement=with_teardown)
    with contextlib.closing(results):
        for neighbor, (run, outcome) in zip(nearby, results, strict=True):
            found = Reproduction(run, outcome, neighbor.differences)
            if isinstance(outcome, Died):
                return other_failure or found, passed
            # With another seed, a client of the test may be on a node that the faults stop.
            if outcome.is_skipped or forbidden(neighbor.steps, _scopes(outcome, is_guessed)):
                continue
            if outcome.error is None:
                # An aimed run proves nothing if it has never reached a fault's line.
                if not run.is_aimed or len(outcome.injected) == len(neighbor.steps):
                    passed += 1
                continue
            if run.is_aimed:
                # The pytest process sees no lines, so it repeats the times that they had.
                timed = run.having(steps=in_order(outcome.injected))._replace(is_aimed=False)
                found = found._replace(run=timed)
            if replay.failure is None or replay.failure.matches(outcome.error):
                return found, passed
            if other_failure is None:
                other_failure = found
    return other_failure, passed


def _scopes(outcome: Outcome, is_guessed: bool) -> Sequence[Scope]:
    return [scope._replace(is_guessed=is_guessed) for scope in outcome.scopes]


def _runs(nearby: Iterable[Neighbor], limit_s: int) -> Iterable[Run]:
    for neighbor in nearby:
        choice = Choice(neighbor.seed, neighbor.jitter_us, neighbor.steps)
        run = Run(choice, limit_s, setup_seed=neighbor.setup_seed, skips_teardown=True)
        yield run._replace(is_aimed=neighbor.is_aimed)
