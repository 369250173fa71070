"""The sentences of a finding, and the text and JSON of ``podwire diagnose``."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Depth, Finding, Subject
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import as_clause, causing, with_effect
from podwire.diagnosis.core.output import report
from tests.support.diagnosis.evidence import api_object, cluster, node, pod, service


def finding(cause: str = "It fails.", **fields: Any) -> Finding:
    return Finding("mtu", Depth.KERNEL, cause, "Repair it.", Subject("Machine", "a"), **fields)


@pytest.mark.parametrize(
    ("cause", "restated"),
    [("A.", "A, so b."), ("A", "A, so b"), ("A...", "A..., so b")],
)
def test_a_consequence_goes_before_the_period(cause: str, restated: str) -> None:
    assert causing(finding(cause), "b").cause == restated
    assert causing(finding(cause), "") == finding(cause)


def test_no_text_of_a_finding_has_a_control_character() -> None:
    found = with_effect(causing(finding("A\x1b.", effects=("first",)), "b\n"), "c\r")
    texts = found.cause, found.problem, found.consequence, *found.effects
    assert all(text.isprintable() for text in texts)
    assert (len(found.effects), found.effects[0]) == (2, "first")


def test_a_clause_lowers_only_a_common_first_word() -> None:
    assert as_clause("The API server hangs") == "the API server hangs"
    assert as_clause("Service web is empty") == "Service web is empty"


def test_a_healthy_cluster_counts_what_was_checked() -> None:
    evidence = cluster(
        node("node-0", session_counts={"BGP": [1, 2], "API": [1, 1]}),
        silent={"node-1": ""},
        objects=[pod("a"), service("a"), *(api_object("NetworkPolicy", name) for name in "ab")],
    )
    assert report.as_text([], evidence) == (
        "No problems found; checked 2 machines, 3 sessions, 1 pod, 1 Service, 2 NetworkPolicies."
    )
    assert report.as_text([], Evidence()) == "No problems found; checked the control plane."


def test_problems_are_numbered_and_notes_follow_them() -> None:
    findings = [finding("Odd.", is_note=True), finding(effects=("Lost.",)), finding("Too.")]
    assert report.as_text(findings, Evidence()).split("\n") == [
        *("1. It fails.", "   Effect: Lost.", "   Remedy: Repair it.", ""),
        *("2. Too.", "   Remedy: Repair it.", ""),
        "Note: Odd.",
    ]


@pytest.mark.parametrize("extra", [0, 2])
def test_the_text_shows_five_effects_and_ten_notes(extra: int) -> None:
    more = [f"{extra} more, which '-o json' lists"] if extra else []
    notes = [finding(str(number), is_note=True) for number in range(10 + extra)]
    problem = finding(effects=tuple(map(str, range(5 + extra))))
    lines = report.as_text([problem, *notes], Evidence()).splitlines()
    assert [line for line in lines if "Effect" in line] == [
        f"   Effect: {text}" for text in (*range(5), *more)
    ]
    assert [line for line in lines if "Note" in line] == [
        f"Note: {text}" for text in (*range(10), *more)
    ]


def test_json_has_notes_apart_from_findings() -> None:
    document = report.as_json(
        [finding(effects=("Lost.",)), finding("Odd.", is_note=True)], cluster()
    )
    assert [note["cause"] for note in document["notes"]] == ["Odd."]
    assert document["findings"] == [
        {
            "kind": "mtu",
            "depth": "kernel",
            "cause": "It fails.",
            "remedy": "Repair it.",
            "commands": [],
            "subject": {"kind": "Machine", "name": "a", "namespace": ""},
            "effects": ["Lost."],
            "node": "",
            "peer": "",
            "problem": "It fails",
            "consequence": "",
            "is_note": False,
            "changes": [],
            "diff": [],
            "replaced_kinds": [],
        }
    ]
    assert document["checked"]["machines"] == 3
