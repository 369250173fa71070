"""The finding of a pod lasts, even if its explanation differs between two looks."""

from __future__ import annotations

from itertools import permutations

from podwire.diagnosis.core.calls.dependencies import Explanation, of_same_pods
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject


def finding(kind: FindingKind, name: str = "web", of: str = "Pod") -> Finding:
    return Finding(kind, Depth.WORKLOAD, "It fails.", "Repair it.", Subject(of, name))


def test_a_reported_pod_confirms_its_next_cause() -> None:
    probe, crash = finding(FindingKind.POD_PROBE), finding(FindingKind.POD_CRASH)
    name = finding(FindingKind.NAME_MISSPELLED, "db", "Service")
    other = finding(FindingKind.POD_CRASH, "other")
    phases = [(probe, probe), (crash, crash), (probe, name)]
    for (old_symptom, old_root), (symptom, root) in permutations(phases, 2):
        earlier = {old_symptom: Explanation(old_root)}
        present = {symptom: Explanation(root), other: Explanation(other)}
        assert of_same_pods(present, earlier, [old_root]) == [root]
        assert of_same_pods(present, earlier, []) == []
