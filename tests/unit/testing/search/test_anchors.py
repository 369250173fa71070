"""Faults that follow the lines of code that preceded them."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire import UsageError
from podwire.testing.schedule import read_timetable
from podwire.testing.search.core.anchors import Aimer, AnchorFinder
from podwire.testing.search.core.generator import Targets
from podwire.testing.search.core.neighbors import MAX_NEIGHBORS, Neighbor, neighbors
from podwire.testing.search.core.scope import Scope
from podwire.testing.search.core.steps import Anchor, Line, Step
from podwire.testing.search.replay_file import Replay, read_replay

if TYPE_CHECKING:
    from pathlib import Path

POLL = Line("db-0", "app.py", "main", "await poll()")
ACK = Line("db-0", "app.py", "main", 'await call("ack: \\\\")')


def crash(at_us: int, anchor: Anchor | None = None, block: int = 0) -> Step:
    return Step(at_us, 100, "crash", ("db-0",), block=block, anchor=anchor)


def aimed_times(steps: list[Step], *hits: tuple[Line, int]) -> list[int]:
    aimer = Aimer(steps)
    found = aimer.unanchored()
    for line, now_us in hits:
        found += aimer.reached(line, now_us)
    return [step.at_us for step in found]


def test_an_anchor_is_the_last_line_since_the_previous_fault() -> None:
    steps = [crash(5), crash(200), crash(400), crash(600)]
    hits = [(ACK, 10), (POLL, 20), (ACK, 190), (ACK, 200)]
    finder = AnchorFinder(steps)
    for hit in hits:
        finder.reached(*hit)
    anchored = finder.result()
    assert [s.anchor for s in anchored] == [None, Anchor(ACK, 2, 10), Anchor(ACK, 1, 200), None]
    assert aimed_times(anchored, *hits) == [5, 200, 400, 600]
    later = [(line, now_us + 1000) for line, now_us in hits]
    assert aimed_times(anchored, *later) == [5, 1200, 1400, 1600]


def test_only_hits_of_the_same_line_in_the_same_pod_count() -> None:
    others = [(ACK._replace(**{name: "other"}), 1) for name in Line._fields]
    formatted = ACK._replace(code=ACK.code.replace('"', "'").replace("(", "( "))
    assert aimed_times([crash(9, Anchor(ACK, 1, 2))], *others, (formatted, 50), (ACK, 60)) == [52]


def test_aimed_faults_keep_their_order_and_overlap_only_if_they_did() -> None:
    first, second = crash(0, Anchor(POLL, 1, 10)), Anchor(ACK, 1, 1)
    hits = (ACK, 1), (POLL, 10), (ACK, 19), (ACK, 30)
    assert aimed_times([first, crash(100, second)], *hits) == [20, 120]
    assert aimed_times([first, crash(99, second)], *hits) == [20, 31]


def test_aimed_runs_replace_other_neighbors_and_move_with_their_pod() -> None:
    scope = Scope(Targets(programs=("db-0", "db-1")), ("crash",))
    runs = neighbors(Neighbor((crash(9000, Anchor(ACK, 5, 70)),), seed=7), [scope], {})
    assert len(runs) == MAX_NEIGHBORS
    aimed = [(run.steps[0].places, run.steps[0].anchor) for run in runs if run.is_aimed]
    assert aimed[0] == (("db-0",), Anchor(ACK, 5, 70))
    assert aimed[1] == (("db-1",), Anchor(ACK._replace(pod="db-1"), 5, 70))
    assert {anchor[1:] for _, anchor in aimed if anchor} == {(5, 70), (5, 1), (6, 70), (4, 70)}


def test_a_file_keeps_its_anchors_and_is_still_a_schedule(tmp_path: Path) -> None:
    path = tmp_path / "replay.yaml"
    replay = Replay((crash(1), crash(500, Anchor(ACK, 2, 3))), seed=1)
    path.write_text(replay.text())
    assert read_replay(str(path)) == replay
    assert len(read_timetable(path)) == 2


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ("fault: 1", "fault: 2", "fault 2 does not exist"),
        ("hit: 2", "hit: 0", "hit: expected 1 or more"),
        ("hit: 2", "hit: x", "hit: expected an integer"),
        ("hit: 2, ", "", "'hit' is missing"),
        ("hit: 2", "hits: 2", "unknown field 'hits'"),
        ("- {fault", "  {fault", "expected a list"),
    ],
)
def test_a_bad_anchor_is_rejected(tmp_path: Path, old: str, new: str, error: str) -> None:
    path = tmp_path / "replay.yaml"
    path.write_text(Replay((crash(9, Anchor(ACK, 2, 3)),), seed=1).text().replace(old, new))
    with pytest.raises(UsageError, match=error):
        read_replay(str(path))
