"""A search's summary separates the faults that matched packets from the others."""

from __future__ import annotations

from podwire.testing.search.core import traffic
from podwire.testing.search.core.steps import Step

CUT = Step(0, 1, "cut", ("a", "b"))
ONE_WAY = CUT._replace(options=(("one_way", True),))
LOSS = Step(0, 1, "impair", ("a", "b"), (("loss", 10),))


def test_kinds_are_divided_by_what_their_faults_matched() -> None:
    first = traffic.of_run([(CUT, 3), (CUT, 0), (ONE_WAY, 0), (LOSS, None)])
    second = traffic.of_run([(CUT, None), (ONE_WAY, 0)])
    total = traffic.merged([first, second])
    assert total["cut"] == {"matched": 1, "missed": 1, "unknown": 1}
    assert traffic.lines_of(total, ["cut", "one_way", "loss", "crash"]) == [
        "matched your packets: cut (1 of 2, 1 more unknown)",
        "matched none of your packets: one_way (0 of 2)",
        "packets not counted: loss, crash",
    ]
