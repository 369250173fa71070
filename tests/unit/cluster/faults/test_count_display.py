"""A count is shown as zero only if every machine has reported it."""

from __future__ import annotations

import pytest

from podwire.cluster.faults.count_display import count_fields, describe_count
from podwire.cluster.faults.counts import FaultCount


@pytest.mark.parametrize(
    ("count", "text", "packets"),
    [
        (FaultCount(0, 0), "none of your packets yet", 0),
        (FaultCount(12, 7), "12 of your packets", 12),
        (FaultCount(12, 7, ("a",)), "at least 12 of your packets (no count from a)", 12),
        (FaultCount(0, 7, ("a",)), "an unknown number of your packets (no count from a)", None),
        (FaultCount(None, None, ("a",)), "an unknown number of your packets", None),
    ],
)
def test_text_and_json_agree(count: FaultCount, text: str, packets: int | None) -> None:
    assert describe_count(count, is_active=True) == f"has matched {text}"
    assert describe_count(count, is_active=False) == f"matched {text.removesuffix(' yet')}"
    assert count_fields(count) == {
        "packets": packets,
        "cluster_packets": count.cluster_packets,
        "uncounted_machines": [*count.silent],
    }


def test_an_active_fault_that_drops_only_probes_reports_it() -> None:
    text = describe_count(FaultCount(0, 7), is_active=True)
    assert text.endswith("yet, only the cluster's own, which include pods' probes")
