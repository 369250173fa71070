"""What counts as flapping, and which record of the past explains it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.node.core.probe_periods import ProbePeriods
from podwire.diagnosis.core.history.flapping import with_flaps
from podwire.diagnosis.core.history.losses import losses_of
from podwire.diagnosis.core.history.periods import (
    Period,
    how_often,
    is_flapping,
    merged,
    time_span,
)
from podwire.diagnosis.core.history.repeated_changes import (
    by_thing,
    repeated_changes,
    undone_change,
)
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.emulator.base.lapses import Lapses
from tests.support.diagnosis import evidence as build

if TYPE_CHECKING:
    from collections.abc import Iterable

NOW = 10_000.0
RULE = "-A FORWARD -j DROP"


def cluster(last_fault_s: float | None = None, **history: Any) -> Evidence:
    node: Any = build.node("node-0", namespaces=[], history=build.node_history(NOW, **history))
    return Evidence(nodes={"node-0": node}, last_fault_s=last_fault_s)


def drops(*ages_s: float, reason: str = "netfilter_drop", detail: str = RULE) -> list[Any]:
    """A flow with an outage of one second at each age."""
    outages = [{"first": NOW - age, "last": NOW - age + 1, "packets": 2} for age in ages_s]
    ends = {"source": "10.0.0.1", "dialed": "10.0.0.2", "destination": "10.0.0.2"}
    ports = {"protocol": "tcp", "dialed_port": 80, "port": 80}
    return [{"reason": reason, "detail": detail, **ends, **ports, "outages": outages}]


def toggles(ages_s: Iterable[float], for_s: float = 3.0, rule: str = RULE) -> list[Any]:
    """Commands that add a rule at each age, and delete it a little later."""
    changes = []
    for age_s in ages_s:
        for option, at_s, before, after in (("-A", 0, "", rule), ("-D", for_s, rule, "")):
            effect = {
                "kind": "rule",
                "subject": "filter/FORWARD",
                "before": before,
                "after": after,
                "netns": "",
            }
            change = {"time": NOW - age_s + at_s, "kind": "kernel", "effects": [effect]}
            place = {"netns": "root", "pod": "", "daemon": "", "is_in_effect": False, "undo": []}
            process = {"pid": 0, "is_job_running": None}
            changes.append(
                {**change, **place, **process, "command": ["iptables", option, *rule.split()[1:]]}
            )
    return changes


def of_job(changes: list[Any], is_running: bool) -> list[Any]:
    return [{**change, "pid": 7, "is_job_running": is_running} for change in changes]


def session(*ages_s: float) -> list[Any]:
    ages = [(age, age - 1) for age in ages_s]
    return [{"kind": "BGP", "subject": "node-1", "detail": "Hold timer expired", "ages": ages}]


def causes(evidence: Evidence) -> list[str]:
    return [finding.cause for finding in with_flaps([], evidence) if not finding.is_note]


@pytest.mark.parametrize(
    ("ages", "expected"),
    [
        ([(30, 26), (14, 10)], False),
        ([(46, 42), (30, 26), (14, 10)], True),
        # It has worked for 12 s between failures, so 20 s are the limit.
        ([(56, 52), (40, 36), (24, 20)], True),
        ([(57, 53), (41, 37), (25, 21)], False),
        ([(30, 20.1), (20, 10.1), (10, 1)], False),
        ([(900, 899), (112, 111), (101, 100)], False),
        ([(2100, 2000), (1100, 1000), (100, 0)], False),
    ],
)
def test_a_thing_flaps_from_its_third_failure_until_the_next_is_overdue(
    ages: list[tuple[float, float]], expected: bool
) -> None:
    assert is_flapping(merged(Period(*pair) for pair in ages)) is expected


def test_a_loop_is_the_one_cause_of_the_outages_and_lapses_that_follow_it() -> None:
    loop = of_job(toggles([50, 35, 20, 5]), True)
    evidence = cluster(changes=loop, drops=drops(49, 34, 19, 4), lapses=session(48, 33, 18, 3))
    (finding,) = with_flaps([], evidence)
    assert "4 times" in finding.cause
    assert "iptables -A FORWARD -j DROP" in finding.cause
    assert len(finding.effects) == 2


@pytest.mark.parametrize(
    "history",
    [
        pytest.param({"changes": toggles([20, 5]), "drops": drops(19, 4)}, id="twice"),
        pytest.param({"changes": toggles([90, 25, 5]), "drops": drops(89, 24, 4)}, id="by hand"),
        pytest.param({"changes": toggles([35, 20, 5])}, id="harmless"),
        pytest.param({"changes": toggles([35, 20, 5]), "drops": drops(19)}, id="one outage"),
        pytest.param({"changes": toggles([95, 80, 65]), "drops": drops(94, 79, 64)}, id="ended"),
        pytest.param({"lapses": session(35, 20, 5), "faulty_until": NOW - 4}, id="link fault"),
        pytest.param({"lapses": session(35, 20, 5), "last_fault_s": 4}, id="machine fault"),
        pytest.param({"lapses": session(35, 20, 5), "changes": toggles([99], 97)}, id="repaired"),
        pytest.param({"lapses": session(35, 20, 5), "changes": toggles([21])}, id="provoked"),
        pytest.param(
            {"changes": of_job(toggles([35, 20, 5]), False), "drops": drops(34, 19, 4)}, id="killed"
        ),
        pytest.param({"drops": drops(35, 20, 5, reason="qdisc_drop")}, id="random loss"),
        pytest.param({"drops": drops(35, 20, 5, detail="--ctstate INVALID")}, id="late segments"),
    ],
)
def test_what_will_not_happen_again_is_no_finding(history: dict[str, Any]) -> None:
    assert causes(cluster(**history)) == []


def test_a_running_job_is_a_loop_at_any_rhythm_and_the_remedy_ends_it() -> None:
    # Another flow loses packets only after each repair.
    late = [{**flow, "source": "10.0.0.9"} for flow in drops(85, 20, 0.5)]
    loop = of_job(toggles([90, 25, 5]), True)
    (finding,) = with_flaps([], cluster(changes=loop, drops=drops(89.9, 24.9, 4.9) + late))
    assert finding.remedy.endswith("'kill 7; iptables -D FORWARD -j DROP 2>/dev/null; true'")


def test_a_discarding_route_is_never_taken_for_the_repair() -> None:
    route = "prohibit 10.0.0.2"
    loop = []
    for index, change in enumerate(of_job(toggles([90, 50, 10]), True)):
        verb, before, after = ("del", route, "") if index % 2 else ("add", "", route)
        effect = {
            "kind": "route",
            "subject": "10.0.0.2/32",
            "before": before,
            "after": after,
            "netns": "",
        }
        command = ["ip", "route", verb, *route.split()]
        loop.append({**change, "command": command, "effects": [effect]})
    # As after BGP has passed the route on, the outages follow each deletion most closely.
    (finding,) = with_flaps([], cluster(changes=loop, drops=drops(86.9, 46.9, 6.9)))
    assert finding.remedy.endswith(f"'kill 7; ip route del {route} 2>/dev/null; true'")


def test_without_a_job_only_five_regular_repetitions_are_more_than_a_note() -> None:
    for ages_s, is_note in (([35, 20, 5], True), ([65, 50, 35, 20, 5], False)):
        evidence = cluster(changes=toggles(ages_s), drops=drops(*ages_s))
        (finding,) = with_flaps([], evidence)
        assert finding.is_note is is_note
        assert "program" not in finding.cause
        assert "iptables -A" in finding.cause


def test_repairs_by_hand_that_happen_to_be_regular_are_no_loop() -> None:
    changes = toggles([270], 20) + toggles([230], 75) + toggles([80], 40)
    assert with_flaps([], cluster(changes=changes, drops=drops(269, 229, 79))) == []


def test_the_remedy_restores_what_a_device_has_lost_in_a_loop_long_ago() -> None:
    device = {"kind": "device", "subject": "eth0", "before": "", "after": "", "version": 0}
    loop = []
    for index, change in enumerate(of_job(toggles([2000, 35, 20, 5]), True)):
        command = ["ip", "link", "set", "eth0", "up" if index % 2 else "down"]
        loop.append({**change, "command": command, "effects": [device]})
    loop[0]["effects"].append({**device, "kind": "route", "subject": "10.1.0.0/16"})
    loop[0].update(is_in_effect=True, undo=[["ip", "route", "add", "10.1.0.0/16"]])
    evidence = cluster(changes=loop)
    remedy = repeated_changes(evidence)[0].remedy(evidence)
    assert "eth0 up 2>/dev/null; ip route add 10.1.0.0/16 2>/dev/null" in remedy


def test_a_job_needs_only_two_repetitions() -> None:
    (cause,) = causes(cluster(changes=of_job(toggles([20, 5]), True), drops=drops(19, 4)))
    assert "2 times" in cause


def test_a_pod_that_lapses_in_the_second_outage_of_its_clients_is_a_note() -> None:
    pod = {
        "metadata": {"name": "api", "namespace": "default", "uid": "1"},
        "spec": {"containers": [{"name": "main"}]},
        "status": {"phase": "Running", "podIP": "10.0.0.2", "podIPs": [{"ip": "10.0.0.2"}]},
    }
    lapse = {"kind": "ready", "subject": "1/main", "detail": "", "ages": [(6, 3)]}
    for ages_s, notes in (([5], []), ([40, 5], [True])):
        nodes = cluster(drops=drops(*ages_s, reason="no_socket"), lapses=[lapse]).nodes
        evidence = Evidence(nodes=nodes, objects={"Pod": [pod]})
        assert [finding.is_note for finding in with_flaps([], evidence)] == notes


@pytest.mark.parametrize(
    ("ended_s", "selector", "last_fault_s", "is_noted"),
    [
        (5, "api", None, True),
        (40, "api", None, False),
        (5, "web", None, False),
        (5, "api", 6, False),
    ],
)
def test_a_lapse_of_a_services_pod_is_a_note_if_no_drop_shows_it(
    ended_s: float, selector: str, last_fault_s: float | None, is_noted: bool
) -> None:
    metadata = {"name": "api", "namespace": "default", "uid": "1", "labels": {"app": "api"}}
    pod = {"metadata": metadata, "spec": {"containers": [{"name": "main"}]}, "status": {}}
    service = {"metadata": metadata, "spec": {"selector": {"app": selector}}}
    lapse = {"kind": "ready", "subject": "1/main", "detail": "", "ages": [(ended_s + 14, ended_s)]}
    objects = {"Pod": [pod], "Service": [service]}
    nodes = cluster(lapses=[lapse]).nodes
    found = with_flaps([], Evidence(nodes=nodes, objects=objects, last_fault_s=last_fault_s))
    assert [(each.is_note, "ago, for 14 s" in each.cause) for each in found] == (
        [(True, True)] if is_noted else []
    )


def test_a_loop_with_another_rhythm_is_not_blamed() -> None:
    for loop in (toggles(range(60, 0, -2), for_s=1), toggles([76, 54, 32, 10], for_s=9)):
        (cause,) = causes(cluster(changes=loop, lapses=session(50, 35, 20, 5)))
        assert cause.startswith("node-0's BGP session with node-1 flaps: it has gone down 4 times")


def test_outages_without_another_record_are_reported_with_their_reason() -> None:
    (cause,) = causes(cluster(drops=drops(35, 20, 5, reason="no_socket")))
    assert "6 packets in 3 outages: nothing listened on port 80 of 10.0.0.2" in cause


def test_the_drops_of_probes_are_no_outage() -> None:
    probed = [(NOW - 36, NOW - 33), (NOW - 24, NOW - 22), (NOW - 6, NOW - 4.5)]
    for reason, ages_s in (("netfilter_drop", [20, 5]), ("neigh_failed", [])):
        evidence = cluster(drops=drops(35, 20, 5, reason=reason), probed=probed)
        assert [loss.period.began_s for loss in losses_of(evidence)] == ages_s


def test_overlapping_probes_are_one_period() -> None:
    now = 1.0
    periods = ProbePeriods(lambda: now)
    with periods.probing():
        now = 2.0
        with periods.probing():
            assert periods.last_end() > 1e9
    now = 5.0
    periods.add(1.0)
    now = 6.0
    periods.add(1.0)
    assert (periods.all(), periods.last_end()) == ([(1.0, 2.0), (4.0, 6.0)], 6.0)


def test_a_lapse_lasts_from_its_first_failure_to_the_recovery() -> None:
    lapses = Lapses()
    lapses.up("BGP", "a", 0)
    lapses.down("BGP", "a", 1)
    lapses.down("BGP", "a", 2)
    lapses.up("BGP", "a", 3)
    lapses.up("BGP", "a", 4)
    lapses.down("BGP", "a", 8, "reset")
    expected = {"kind": "BGP", "subject": "a", "detail": "reset", "ages": [(9, 7), (2, 0)]}
    assert lapses.records(10) == [expected]


def test_periods_without_a_real_pause_are_one() -> None:
    periods = [Period(9, 8), Period(30, 20), Period(25, 22), Period(19.9, 15)]
    assert merged(periods) == [Period(30, 15), Period(9, 8)]
    assert how_often(merged(periods)) == "2 times in the last 30 s"


def test_one_long_pause_does_not_prolong_the_flapping() -> None:
    # The pauses are 2, 10, 10 and 100 s, so the longest counts as 30 s.
    for since_s, expected in ((47, True), (48, False)):
        failures = [Period(age + since_s, age + since_s) for age in (122, 120, 110, 100, 0)]
        assert is_flapping(failures) is expected


@pytest.mark.parametrize(("seconds", "text"), [(0.42, "0.4 s"), (1.2, "1 s"), (3600, "60 min")])
def test_time_spans(seconds: float, text: str) -> None:
    assert time_span(seconds) == text


def test_each_rule_is_a_thing_and_a_device_includes_its_routes() -> None:
    rules = toggles([30]) + toggles([20], rule="-A FORWARD -j REJECT")
    assert [len(group) for group in by_thing(cluster(changes=rules)).values()] == [2, 2]
    down, up = toggles([30])
    device = {"kind": "device", "subject": "eth0", "before": "", "after": ""}
    route = {**device, "kind": "route", "subject": "0.0.0.0/0"}
    link = [{**down, "effects": [route, device]}, {**up, "effects": [device]}]
    assert len(by_thing(cluster(changes=link))) == 1


def test_a_past_outage_is_put_down_to_the_change_that_was_taken_back_with_it() -> None:
    still_there = toggles([31], rule="-A FORWARD -j LOG")[:1]
    evidence = cluster(changes=toggles([100]) + toggles([32], for_s=20) + still_there)
    change = undone_change(Period(30, 14), evidence)
    assert change is not None
    assert change.age_s == 32
    # No change precedes the first outage, and the second one has outlasted the repair.
    assert undone_change(Period(200, 150), evidence) is None
    assert undone_change(Period(99, 50), evidence) is None
