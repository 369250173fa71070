"""The columns of a trace's short path."""

from __future__ import annotations

from podwire.diagnosis.trace_result import _lines


def test_a_long_pod_name_widens_the_column_of_all_lines():
    stage = {"kind": "pod", "node": "node-1", "dropped": False, "rule": None, "summary": "text"}
    stages = [{**stage, "pod": pod} for pod in ("client", "", "frontend-5d4f8c7b9d-x7k2p")]
    assert len({line.index("text") for line in _lines(stages, "")}) == 1
