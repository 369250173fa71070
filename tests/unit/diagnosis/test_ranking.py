"""How findings are merged, filtered and printed."""

from __future__ import annotations

import json

from podwire import Depth, Finding, Subject
from podwire.diagnosis.core import causes
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.obstacle import sides
from podwire.diagnosis.core.output import report

NODE = Subject("Machine", "node-1")


def test_one_node_against_many_and_a_partition_are_one_group_each() -> None:
    others = frozenset(f"node-{number}" for number in range(1, 300))
    assert list(sides((name, "node-0") for name in others)) == [({"node-0"}, others)]
    halves = list(sides((near, far) for near in "ab" for far in "cde"))
    assert halves == [({"a", "b"}, {"c", "d", "e"})]


def test_only_transient_findings_must_be_seen_twice() -> None:
    rule = Finding("firewall-drop", Depth.FIREWALL, "Dropped.", "Open it.", NODE)
    route = Finding("route-mismatch", Depth.KERNEL, "No route.", "Add it.", NODE)
    assert causes.lasting([rule, route], []) == [rule]
    assert causes.lasting([rule, route], [route]) == [rule, route]


def test_text_and_json() -> None:
    evidence = Evidence(silent={"node-1": "connection refused"})
    findings = causes.diagnose(evidence)
    cause, effect, remedy, _advice = report.as_text(findings, evidence).splitlines()
    assert cause.startswith("1. node-1 does not respond")
    assert effect == "   Effect: connection refused"
    assert remedy == "   Remedy: podwire logs node-1"
    (shown,) = json.loads(json.dumps(report.as_json(findings, evidence)))["findings"]
    assert (shown["depth"], shown["subject"]["name"]) == ("machine", "node-1")
    assert report.as_text([], evidence) == "No problems found; checked 1 machine."


def test_without_a_supervisor_the_log_is_in_the_terminal_or_container() -> None:
    evidence = Evidence(silent={"node-1": "connection refused"}, is_supervised=False)
    (finding,) = causes.diagnose(evidence)
    assert "compose" not in finding.remedy
    assert finding.remedy.endswith("see the terminal or container of node-1")


def test_a_fault_that_changes_its_kind_lasts_if_its_consequence_does() -> None:
    def route(kind: str, consequence: str) -> Finding:
        return Finding(kind, Depth.KERNEL, "Wrong.", "Repair it.", NODE, consequence=consequence)

    stray = route("stray-route", "packets loop")
    assert causes.lasting([stray], [route("route-missing", "packets loop")]) == [stray]
    assert causes.lasting([stray], [route("route-missing", "packets are lost")]) == []
