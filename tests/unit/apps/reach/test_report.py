"""Expectations files, exit codes, and the formats of a report."""

from __future__ import annotations

import json
import re
from typing import Any
from xml.etree import ElementTree

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from podwire import Connection, FlowResult, PolicyChange, Reachability, ReachFinding, UsageError
from podwire.apps.reach.core.flows import questions_of
from podwire.apps.reach.core.ranges import one_port

WEB = one_port("tcp", 80)
SCTP = Connection("a", "b", "unknown", one_port("sctp", 9))
FLOW = {"from": "deployment/web", "to": "api:80", "expect": "open"}
PIECES = (
    "`",
    "``",
    "|",
    "\\",
    "<img src=x>",
    "[a](b)",
    "*a*",
    "\n",
    "\x1b[2J",
    "&amp;",
    "]]>",
    "a",
)


def report_with(text: str) -> Reachability:
    row = Connection(f"a{text}", f"b{text}", "blocked", WEB, cause=text)
    return Reachability(
        is_diff=True,
        closed=(row,),
        flows=(FlowResult(text, text, text, "tcp", "open", "blocked", text),),
        findings=(ReachFinding(text, "dns", text, text),),
        notes=(text,),
        names=(text,),
    )


def tags(page: str) -> list[str]:
    return sorted(re.findall(r"<(\w+)", page))


@given(st.lists(st.sampled_from(PIECES), min_size=1, max_size=5).map("".join))
@example("".join(PIECES))
@example("\\|<img src=x>")
def test_text_from_the_input_stays_text_in_every_format(text: str) -> None:
    report, plain = report_with(text), report_with("x")
    render = MarkdownIt().enable("table").render

    assert "\x1b" not in str(report)
    assert str(report).count("\n") == str(plain).count("\n")
    assert tags(render(report.markdown())) == tags(render(plain.markdown()))
    assert tags(report.html()) == tags(plain.html())
    parsed = [
        [each.tag for each in ElementTree.fromstring(e.svg()).iter()] for e in (report, plain)
    ]
    assert sorted(parsed[0]) == sorted(parsed[1])
    assert json.loads(json.dumps(report.to_json()))["diff"]["closed"][0]["cause"] == text


def test_markdown_fits_into_a_comment_and_counts_what_it_omits() -> None:
    rows = tuple(Connection(f"shop/deployment/{n}", "b", "open", WEB) for n in range(5000))
    page = Reachability(is_diff=True, opened=rows, closed=rows).ungrouped().markdown()

    omitted = int(re.findall(r"([\d,]+) more", page)[0].replace(",", ""))
    assert len(page) < 65_536
    assert page.count("| + |") + omitted == 5000


def flow(verdict: Any, expected: str = "", before: str = "") -> Reachability:
    return Reachability(
        flows=(FlowResult("a", "b", "c", "tcp", expected, verdict, "", False, before),)
    )


@pytest.mark.parametrize(
    ("report", "code"),
    [
        (flow("open"), 0),
        (flow("blocked"), 1),
        (flow("blocked", "blocked"), 0),
        (flow("partial", "blocked"), 1),
        (flow("partial", "open"), 1),
        (flow("unknown", "blocked"), 2),
        (flow("blocked", before="blocked"), 0),
        (flow("open", before="blocked"), 1),
        (flow("open", before="unknown"), 2),
        (Reachability(is_diff=True), 0),
        (Reachability(is_diff=True, opened=(Connection("a", "b", "open", WEB),)), 1),
        (Reachability((Connection("a", "b", "unknown", WEB),)), 0),
        (Reachability((Connection("a", "b", "unknown", WEB),), is_diff=True), 0),
        (Reachability(is_diff=True, uncertain=(Connection("a", "b", "unknown", WEB),)), 2),
        (Reachability(is_diff=True, policy_changes=(PolicyChange("Server a/b", "added", ()),)), 2),
        (Reachability((SCTP,), is_diff=True), 0),
        (Reachability(is_diff=True, uncertain=(SCTP,)), 2),
        (Reachability(opened=(Connection("a", "b", "open", WEB),), uncertain=(SCTP,)), 1),
        (flow("blocked", before="unknown"), 1),
        (flow("unknown", before="unknown"), 2),
    ],
)
def test_exit_code(report: Reachability, code: int) -> None:
    assert report.exit_code == code


@pytest.mark.parametrize(
    ("flows", "message"),
    [
        ({"flows": [FLOW]}, "flows.yaml: expected a list"),
        ([], "flows.yaml: expected a list"),
        ([FLOW, "web"], "flow 2: expected a mapping"),
        ([FLOW | {"protocl": "udp"}], "unknown field 'protocl'; did you mean 'protocol'"),
        ([FLOW | {"expect": "denied"}], "expect: expected open or blocked"),
        ([FLOW | {"to": 80}], "to: expected a string"),
        ([{"from": "a", "to": "b:1"}], "'expect' is missing"),
    ],
)
def test_invalid_expectations_are_rejected(flows: object, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        questions_of(flows, "flows.yaml", "default")


def test_a_workload_and_its_own_service_have_no_verdict() -> None:
    api, web, service = "a/deployment/api", "a/deployment/web", "a/service/api"
    report = Reachability(names=(api, web, service), _unprobed=frozenset({(api, service)}))

    assert report.verdict(web, service, 80) == "blocked"
    with pytest.raises(UsageError, match="was not probed"):
        report.verdict(api, service, 80)
