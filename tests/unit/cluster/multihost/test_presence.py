"""A name is free for an applicant only when the machine that has it is lost."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from podwire.cluster.multihost.first import presence

UP, DOWN = "direct", "down"


async def verdicts(
    monkeypatch: pytest.MonkeyPatch, reports: list[tuple[float, str, float]], *, is_new: bool
) -> list[bool | None]:
    """Query at 100 s; return the verdict after each report of a time, a route and a silence."""
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(presence, "time", clock)
    watcher = presence.Presence(Path("unused"))

    def report(now: float, route: str, silent_s: float) -> None:
        clock.now = now
        watcher.observe(
            [{"machine": "b", "route": route, "silent_s": silent_s, "round_trip_s": 0, "drops": {}}]
        )

    report(100, DOWN if is_new else UP, 0)
    if is_new:
        watcher.expect("b")
    asking = asyncio.create_task(watcher.is_alive("b"))
    await asyncio.sleep(0)
    found = []
    for each in reports:
        report(*each)
        await asyncio.sleep(0)
        found.append(asking.result() if asking.done() else None)
    return found


@pytest.mark.parametrize(
    ("is_new", "reports", "expected"),
    [
        (False, [(101, UP, 0.1)], [True]),
        (False, [(101, UP, 1), (102, UP, 2), (103, DOWN, 3)], [None, None, False]),
        (True, [(108, DOWN, 8), (109, UP, 0)], [None, True]),
        (True, [(108, DOWN, 8), (116, DOWN, 16)], [None, False]),
    ],
    ids=["responds", "has just died", "is still starting", "never links"],
)
async def test_the_verdict_waits_for_evidence(
    monkeypatch: pytest.MonkeyPatch,
    is_new: bool,
    reports: list[tuple[float, str, float]],
    expected: list[bool | None],
) -> None:
    assert await verdicts(monkeypatch, reports, is_new=is_new) == expected
