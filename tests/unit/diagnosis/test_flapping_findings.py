"""A pod, a session or a job that flaps gives one finding, also beside those about its state."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.diagnosis.core.history.flapping import lapses_behind, with_flaps
from podwire.diagnosis.core.history.losses import losses_of
from podwire.diagnosis.core.model.finding import Depth, Finding, Subject, about_machine
from podwire.diagnosis.core.routing.deviations import sentence
from podwire.diagnosis.core.views.places import place_at
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.histories import command, dropped_flow, effect, history, job, lapse
from tests.support.diagnosis.journal import NOW, journal
from tests.support.diagnosis.packets import NODE_0, SERVICE_IP, WEB_POD, deviating, scene
from tests.support.diagnosis.services import event

AGES_S = (35, 20, 5)
CONTAINER = "web/main"
RESTARTS = lapse("run", CONTAINER, *AGES_S, detail="exit code 1")
UNREADINESS = lapse("ready", CONTAINER, *AGES_S)
SESSION = lapse("BGP", "node-1", *AGES_S)
SYSCTL = effect("sysctl", "ip_forward", "1", "0")
CUT = about_machine("link-cut", Depth.LINK, "node-0", "The link is cut", "Heal it.")
CRASH = Finding("pod-crash", Depth.WORKLOAD, "It crashes.", "", Subject("Pod", "web", "default"))


def diagnosed(*commands, known=(), objects=(), **records):
    return with_flaps(known, scene(history("node-0", *commands, **records), objects=objects))


# Pods


def test_restarts_explain_a_pods_unreadiness_and_the_outages_of_its_clients():
    drops = [dropped_flow(*AGES_S, reason="no_socket")]
    (finding,) = diagnosed(lapses=[lapse("BGP", "node-1"), UNREADINESS, RESTARTS], drops=drops)
    assert (finding.kind, finding.subject, finding.is_note) == ("flapping", CRASH.subject, False)
    assert finding.cause == (
        "Pod web flaps: it has restarted 3 times in the last 35 s; "
        "its container main ends with exit code 1."
    )
    assert finding.effects == (
        "The connections from client to web (10.244.1.5:80) have lost 6 packets in 3 outages.",
    )
    assert finding.remedy.endswith("-c main --previous")


@pytest.mark.parametrize(
    ("message", "ending"),
    [
        ("Liveness probe failed: status 500", "fails (status 500)."),
        ("Liveness probe failed: ", "fails."),
        ("Readiness probe failed: status 500", "fails."),
    ],
)
def test_a_liveness_probe_that_kills_the_container_is_quoted(message, ending):
    killing = event(WEB_POD, "Killing", "Container main failed liveness probe", "main")
    events = killing, event(WEB_POD, "Unhealthy", message, "main")
    (finding,) = diagnosed(lapses=[RESTARTS], objects=events)
    assert finding.cause.endswith(f"the liveness probe of its container main {ending}")


@pytest.mark.parametrize(
    ("fields", "flaps"),
    [
        ({"metadata": {"deletionTimestamp": "now"}}, False),
        ({"metadata": {"ownerReferences": [{"kind": "Job"}]}}, False),
        ({"spec": {"restartPolicy": "Never"}}, False),
        ({"spec": {"initContainers": [{"name": "main"}]}}, False),
        ({"spec": {"initContainers": [{"name": "main", "restartPolicy": "Always"}]}}, True),
        ({"spec": {"initContainers": [{"name": "setup"}]}}, True),
    ],
)
def test_only_a_container_that_should_keep_running_can_flap(fields, flaps):
    restarts = lapse("run", "task/main", *AGES_S)
    task = build.pod("task", **fields)
    task["metadata"]["uid"] = "task"
    assert bool(diagnosed(lapses=[restarts], objects=[task])) == flaps


def test_a_second_failure_is_a_note_unless_the_pod_is_reported_anyway():
    twice = [lapse("run", CONTAINER, 20, 5)]
    (note,) = diagnosed(lapses=twice)
    assert note.is_note
    assert note.cause.startswith("Pod web has restarted 2 times in the last 20 s")
    assert diagnosed(lapses=twice, known=[CRASH]) == [CRASH]
    assert diagnosed(lapses=[lapse("BGP", "node-1", 20, 5)], drops=[dropped_flow(20, 5)]) == []


@pytest.mark.parametrize("down", [CRASH, replace(CUT, effects=("Other.", "Pod web is not ready."))])
def test_the_flapping_of_a_pod_that_is_down_now_is_an_effect_of_that_finding(down):
    note = replace(CRASH, is_note=True)
    *others, merged = diagnosed(lapses=[RESTARTS], known=[CUT, note, down])
    assert others == [CUT, note]
    assert (merged.cause, merged.replaced_kinds) == (down.cause, ("flapping",))
    assert merged.effects[-1].startswith("Pod web flaps")


@pytest.mark.parametrize(("error", "blamed"), [("dial tcp: timeout", "node-0"), ("500", "web")])
def test_a_job_explains_only_a_probe_that_fails_in_the_network(error, blamed):
    failure = event(WEB_POD, "Unhealthy", f"Readiness probe failed: {error}", "main")
    found = diagnosed(*job("off", SYSCTL), lapses=[UNREADINESS], objects=[failure])
    assert [each.subject.name for each in found if not each.is_note] == [blamed]


def test_a_single_lapse_is_no_note_if_it_lasts_was_repaired_or_has_drops():
    once = lapse("ready", CONTAINER, 31)
    assert len(diagnosed(lapses=[once])) == 1
    assert diagnosed(lapses=[lapse("ready", CONTAINER, 1)]) == []
    assert diagnosed(command("off", 32, SYSCTL), command("on", 30, SYSCTL), lapses=[once]) == []
    assert diagnosed(lapses=[once], drops=[dropped_flow(31, reason="no_socket")]) == []


@pytest.mark.parametrize(
    ("flow", "down"),
    [
        (dropped_flow(5), ["node-0"]),
        (dropped_flow(35, 12), []),
        (dropped_flow(5, reason="no_socket"), ["web"]),
        (
            dropped_flow(5, reason="netfilter_reject", dialed=SERVICE_IP, destination=SERVICE_IP),
            ["web"],
        ),
        (dropped_flow(5, reason="no_socket", dialed=SERVICE_IP, destination="10.244.2.5"), []),
    ],
)
def test_a_refusal_follows_from_its_servers_lapse_and_another_drop_from_a_sessions(flow, down):
    own = history("node-0", drops=[flow], lapses=[RESTARTS, SESSION])
    evidence = scene(own, history("node-2", lapses=[SESSION]))
    assert [each.subject.name for each in lapses_behind(losses_of(evidence), evidence)] == down


# Sessions and connections


def test_both_ends_of_a_session_give_one_finding():
    other_end = history("node-1", lapses=[lapse("BGP", "node-0", *AGES_S)])
    (finding,) = with_flaps([], scene(history("node-0", lapses=[SESSION]), other_end))
    assert (finding.node, finding.peer) == ("node-0", "node-1")
    assert finding.effects == (
        "node-1's BGP session with node-0 flaps: it has gone down 3 times in the last 35 s.",
    )


def test_any_other_problem_may_explain_a_flapping_session_but_not_a_flapping_pod():
    note = replace(CUT, is_note=True)
    assert diagnosed(lapses=[SESSION], known=[note, CUT]) == [note, CUT]
    assert len(diagnosed(lapses=[SESSION], known=[note])) == 2
    assert len(diagnosed(lapses=[RESTARTS], known=[CUT])) == 2


def test_a_session_that_injected_faults_keep_taking_down_is_a_note():
    (note,) = diagnosed(lapses=[RESTARTS, SESSION], faulty_until=NOW - 7)
    assert (note.is_note, note.peer) == (True, "node-1")
    assert note.cause.endswith("while faults were injected.")
    assert diagnosed(lapses=[lapse("BGP", "node-1", 5)], faulty_until=NOW) == []


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ({}, "'podwire trace'"),
        ({"protocol": "udp"}, "'podwire trace --udp'"),
        ({"reason": "no_socket"}, "kubectl logs"),
    ],
)
def test_unexplained_outages_say_where_to_look(fields, advice):
    (finding,) = diagnosed(drops=[dropped_flow(*AGES_S, **fields)])
    assert advice in finding.remedy
    assert finding.effects == ()


def test_outages_with_different_reasons_a_lapse_or_a_recent_change_are_not_unexplained():
    drops = [dropped_flow(*AGES_S)]
    assert diagnosed(drops=[dropped_flow(35, 5), dropped_flow(20, reason="no_socket")]) == []
    assert diagnosed(drops=drops, lapses=[lapse("BGP", "node-1", 5)]) == []
    assert diagnosed(command("off", 35, SYSCTL), drops=drops) == []
    assert len(diagnosed(command("off", 36, SYSCTL), drops=drops)) == 1


# Repeated changes

ADDITION = command("add", 100, effect("address", "192.0.2.1/32", after="address"))
DELETIONS = job("del", effect("address", "192.0.2.1/32", before="address"))


@pytest.mark.parametrize(
    ("commands", "is_note"),
    [
        (job("systemctl stop bird", kind="daemon", daemon="bird"), False),
        (job("systemctl reload bird", kind="daemon", daemon="bird"), True),
        (job("down", effect("route", "0.0.0.0/0"), effect("device", "eth0"), undo=[]), False),
        (job("add", effect("route", "10.0.0.0/8", after="blackhole 10.0.0.0/8")), False),
        (job("add", effect("route", "10.0.0.0/8", after="10.0.0.0/8 dev eth0")), True),
        (job("del", effect("neighbour", "192.0.2.1", before="entry")), True),
        (DELETIONS, False),
        ([ADDITION, *DELETIONS], True),
    ],
)
def test_a_job_without_failures_is_a_problem_only_if_it_takes_something_away(commands, is_note):
    (finding,) = diagnosed(*commands)
    assert finding.is_note == is_note
    assert finding.cause.startswith("A program has made this change 3 times in the last 35 s")
    assert finding.remedy.endswith("follow from it." if is_note else "node-0 -- sh -c 'kill 7'")


@pytest.mark.parametrize(
    ("machine", "kind", "is_blamed"),
    [("node-1", "node", True), ("node-2", "node", False), ("node-2", "router", True)],
)
def test_outages_follow_only_from_a_job_at_their_ends_or_on_a_router(machine, kind, is_blamed):
    evidence = scene(
        history("node-0", drops=[dropped_flow(*AGES_S)]),
        history(machine, *job("off", SYSCTL)),
        topology=build.topology("node-0", "node-1", build.machine(machine, kind)),
    )
    (finding,) = with_flaps([], evidence)
    assert (finding.node, finding.is_note) == (machine, not is_blamed)


@pytest.mark.parametrize(("pids", "is_program"), [((9, 9, 9), True), ((8, 9, 9), False)])
def test_one_process_that_repeats_a_command_is_a_program_at_any_rhythm(pids, is_program):
    ages_s = 90, 25, 5
    commands = [command("off", age, SYSCTL, pid=pid) for age, pid in zip(ages_s, pids, strict=True)]
    found = diagnosed(*commands, drops=[dropped_flow(*ages_s)])
    assert ["Stop the program" in each.remedy for each in found] == ([True] if is_program else [])


def test_five_irregular_repetitions_are_a_note():
    ages_s = 200, 180, 90, 25, 5
    commands = [command("off", age_s, SYSCTL) for age_s in ages_s]
    (finding,) = diagnosed(*commands, drops=[dropped_flow(*ages_s)])
    assert finding.is_note
    assert diagnosed(*commands[1:], drops=[dropped_flow(*ages_s)]) == []


def test_an_object_that_is_deleted_again_and_again_is_named_with_its_writer():
    service = build.service("api")
    writes = journal(*[(service, None), (None, service)] * 5)
    for age_s, change in zip(range(100, 0, -10), writes["object_changes"], strict=True):
        change["time"] = NOW - age_s
    outages = history("node-0", drops=[dropped_flow(59, 39, 19)])
    (finding,) = with_flaps([], scene(outages, **writes))
    assert (finding.subject, finding.is_note) == (("Service", "api", "default"), False)
    assert "5 times in the last 100 s" in finding.cause
    assert "repeats it as admin" in finding.remedy
    assert with_flaps([], scene(**writes)) == []


def test_only_what_a_job_has_left_behind_becomes_its_effect():
    prefixes = "10.1.0.0/16", "10.2.0.0/16", "10.3.0.0/16"
    missing = [build.mismatch("route", prefix) for prefix in prefixes]
    by_job = job("del", effect("route", prefixes[0], before="route"))
    by_user = command("once", 50, effect("route", prefixes[1], before="route"))
    evidence = scene(history("node-0", by_user, *by_job), deviating(NODE_0, *missing))
    problems = [sentence(place_at(evidence, "node-0"), each) for each in missing]
    known = [about_machine("route-missing", Depth.KERNEL, "node-0", each, "") for each in problems]
    *others, loop = with_flaps(known, evidence)
    assert others == known[1:]
    assert (loop.effects, loop.replaced_kinds) == ((known[0].cause,), ("route-missing",))
