"""Shortens the path of a packet that goes round a routing loop until its TTL runs out.

The first turn keeps its stages, and one stage of the kind ``loop`` replaces all later turns::

    send, A, B, A, B, A, B, A, drop    →    send, A, B, loop (3 turns), drop
"""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING

from podwire.diagnosis.core.output.repetitions import longest_repetition

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from podwire.diagnosis.core.output.stages import Stage


def with_folded_loops(stages: list[Stage]) -> list[Stage]:
    """Return the stages with only the first turn of each loop."""
    loop = longest_repetition(list(map(_identity, stages)))
    if loop is None:
        return stages
    first_turn = stages[loop.start : loop.second_turn]
    summary = _loop_stage(first_turn, stages[loop.second_turn : loop.end], loop.turns)
    before, after = stages[: loop.start], stages[loop.end :]
    return [*with_folded_loops(before), *first_turn, summary, *with_folded_loops(after)]


def _identity(stage: Stage) -> Hashable:
    """Return a value that is equal for a stage and its repetition in the next turn."""
    # The summary of a hop can have its delay, which varies.
    is_hop = stage["kind"] == "wire" and not stage["dropped"]
    return stage["kind"], stage["node"], stage["pod"], "" if is_hop else stage["summary"]


def _loop_stage(first_turn: Sequence[Stage], later: Sequence[Stage], turns: int) -> Stage:
    """Return the stage that has the steps of all later turns."""
    circle = [name for name, _ in groupby(stage["node"] for stage in first_turn)]
    if circle[0] != circle[-1] or len(circle) == 1:
        circle.append(circle[0])
    summary = f"goes round {' → '.join(circle)} {turns} times"
    if later[-1]["direction"] == "reply":
        summary = f"reply: {summary}"
    steps, machines = [], []
    for stage in later:
        steps += stage["steps"]
        machines += stage["machines"]
    return {
        **later[-1],
        "kind": "loop",
        "summary": summary,
        "machines": [name for name, _ in groupby(machines)],
        "rule": None,
        "route": None,
        "in_device": "",
        "next_hops": [],
        "before": later[0]["before"],
        "delay_s": 0.0,
        "steps": steps,
    }
