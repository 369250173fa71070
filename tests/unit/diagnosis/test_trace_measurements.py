"""The measurements in the result of a trace."""

from __future__ import annotations

from podwire.diagnosis.trace_result import Traced
from tests.support.diagnosis.packets import attempt


def test_a_share_that_depends_on_chance_is_called_a_sample() -> None:
    sampled = attempt(share=0.7, is_sampled=True)
    for each in (sampled, attempt(share=0.7, backend=sampled)):
        assert Traced(each).measurements == " (about 70 % of attempts fail in a small sample)"
    assert Traced(attempt(share=0.1)).measurements == " (about 10 % of attempts fail)"
