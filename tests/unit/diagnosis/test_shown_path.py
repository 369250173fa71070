"""A trace shows the exchange that its cause describes, and only one turn of a loop."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.diagnosis.core.causes import explain
from podwire.diagnosis.core.model.attempt import Destination, Lookup
from podwire.diagnosis.core.model.finding import Depth, causing
from podwire.diagnosis.core.output.explained import explained_exchange
from podwire.diagnosis.core.output.loops import with_folded_loops
from podwire.diagnosis.core.output.path import short_path, shown_exchange
from tests.support.diagnosis.packets import (
    NODE_0,
    NODE_1,
    POD_NAMES,
    REPLY,
    REQUEST,
    TO_NODE_0,
    TO_NODE_1,
    WEB_IP,
    attempt,
    exchange,
    filtered,
    lost,
    rule,
    scene,
)

WORKS = exchange(*REQUEST, *REPLY)
NEAR = lost(*TO_NODE_0, filtered(NODE_0, rule()))
FAR = lost(*TO_NODE_1, filtered(NODE_1, rule()))
QUERY = replace(NEAR, purpose="lookup")
FAILED_LOOKUP = Lookup("wbe", "dns", error="NXDOMAIN")


def cause_of(*exchanges, **fields):
    return explain(attempt(*exchanges, **fields), scene())


def test_of_several_failures_the_one_with_the_reported_problem_is_shown():
    made, finding = attempt(WORKS, NEAR, FAR), cause_of(FAR)
    assert explained_exchange(made, finding, scene()) is FAR
    assert explained_exchange(made, causing(finding, "some requests fail"), scene()) is FAR
    assert shown_exchange(made, FAR) is FAR
    assert shown_exchange(made) is NEAR


def test_an_unknown_cause_singles_out_no_exchange():
    for finding in (None, replace(cause_of(FAR), depth=Depth.UNKNOWN)):
        assert explained_exchange(attempt(NEAR, FAR), finding, scene()) is None


def test_equal_failures_need_no_choice():
    made = attempt(QUERY, WORKS, FAR, FAR, lookup=Lookup("web", "dns", (WEB_IP,)))
    assert explained_exchange(made, cause_of(FAR), scene()) is None


def test_a_failed_lookup_is_a_candidate_too():
    made = attempt(FAR, lookup=FAILED_LOOKUP)
    assert explained_exchange(made, cause_of(FAR), scene()) is FAR
    assert explained_exchange(made, cause_of(lookup=FAILED_LOOKUP), scene()) is None


DATABASE = Destination("db:80", "db", 80, "tcp")


@pytest.mark.parametrize(
    ("fields", "action"),
    [
        ({"lookup": FAILED_LOOKUP}, "looks up db:80"),
        ({}, "connects to db:80"),
        ({"destination": DATABASE._replace(kind="Pod", name="a")}, "connects to db:80 of Pod a"),
    ],
)
def test_the_path_says_what_a_server_was_seen_to_do_for_the_request(fields, action):
    onward = attempt(FAR, is_observed=True, **{"destination": DATABASE} | fields)
    path = short_path(attempt(WORKS, backend=onward), POD_NAMES)
    assert f"{action} for the request" in [stage["summary"] for stage in path]


def stages_on(nodes, **fields):
    """Return a stage for each node; its only step, and its ``before``, are its position."""
    common = {"kind": "route", "pod": "", "summary": "", "dropped": False, "direction": "request"}
    return [
        {**common, "node": node, "machines": [node], "steps": [index], "before": index, **fields}
        for index, node in enumerate(nodes)
    ]


def test_one_stage_has_the_steps_of_all_later_turns():
    stages = stages_on("sabababz")
    *first, loop, last = with_folded_loops(stages)
    assert (first, last) == (stages[:3], stages[-1])
    assert (loop["kind"], loop["summary"]) == ("loop", "goes round a → b → a 3 times")
    assert (loop["steps"], loop["machines"]) == ([3, 4, 5, 6], [*"abab"])
    assert (loop["before"], loop["node"], loop["delay_s"]) == (3, "b", 0)


@pytest.mark.parametrize(("nodes", "circle"), [("aa", "a → a"), ("abaaba", "a → b → a")])
def test_the_circle_is_closed_once(nodes, circle):
    loop = with_folded_loops(stages_on(nodes, direction="reply"))[-1]
    assert loop["summary"] == f"reply: goes round {circle} 2 times"


@pytest.mark.parametrize(
    ("kind", "dropped", "is_loop"),
    [("wire", False, True), ("wire", True, False), ("route", False, False)],
)
def test_only_the_delay_of_a_hop_may_differ_between_turns(kind, dropped, is_loop):
    first, second = stages_on("aa", kind=kind, dropped=dropped)
    folded = with_folded_loops([first, second | {"summary": "20 ms"}])
    assert (folded[-1]["kind"] == "loop") == is_loop
