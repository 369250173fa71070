"""Every lesson fails until it is solved, and ``verify`` finds the mistakes of a lesson."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.learn import catalog, verification
from podwire.emulator.learn.lesson import parse
from tests.support.lessons import example_with


@pytest.mark.parametrize("name", catalog.NAMES)
def test_a_built_in_lesson_fails_until_it_is_solved(name: str) -> None:
    lesson, lines = parse(catalog.read_source(name), name), []
    verification.verify(lesson, lines.append)
    assert lines[1] == "the checks pass after the solution"
    assert len(lines) == 3 + len(lesson.shortcuts)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"fault": [{"node": "node-0", "run": "false"}]}, r"fault\[0\]: exit code 1"),
        ({"solution": [{"kubectl": "delete pod client"}]}, "solution: .* cannot be tested"),
        (
            {"shortcuts": [[{"node": "node-1", "run": "sysctl -w net.ipv4.ip_forward=1"}]]},
            r"shortcuts\[0\]: all checks pass",
        ),
        (
            {
                "checks": [{"goal": "x", "node": "node-0", "run": "ip neigh | grep 172.17.4.101"}],
                "fault": [{"node": "node-0", "run": "ip neigh flush dev eth0"}],
            },
            "fault: the cluster repaired itself",
        ),
    ],
)
def test_a_faulty_lesson_is_reported(
    fields: dict[str, Any], message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(verification, "LESSON_MINUTES", 0.2)
    with pytest.raises(PodwireError, match=message):
        verification.verify(parse(example_with(**fields), "mine.yaml"), lambda line: None)
