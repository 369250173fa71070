"""A path carries an imagined connection between machines, and forks at their decisions."""

from __future__ import annotations

from itertools import product

import pytest

from podwire.diagnosis.core.flows import walked_paths
from podwire.diagnosis.core.flows.walked_paths import (
    MAX_PATHS,
    Path,
    failures_of,
    worth_recording,
)
from podwire.diagnosis.core.model.attempt import Failure, Flow
from podwire.emulator.host.control.walks import (
    CONNECT,
    FROM_CLIENT,
    FROM_SERVER,
    Frame,
    Report,
    Turn,
)
from tests.support.diagnosis.packets import (
    CLIENT_IP,
    IN_CLIENT,
    REPLY,
    REQUEST,
    SERVICE_IP,
    SYN_ACK,
    TO_WIRE,
    WEB,
    WEB_IP,
    lost,
    step,
)

FLOW = Flow("node-0", CLIENT_IP, SERVICE_IP, 8080, "tcp")
NAMES = {1: "node-1", 2: "node-2", 9: ""}
WORKS = {"ok": True, "answered": True, "text": "connected", "round_trip_s": None, "failure": ""}
REFUSED = {
    "ok": False,
    "answered": True,
    "text": "refused",
    "round_trip_s": None,
    "failure": "refused",
}


def report(**fields):
    return Report(CONNECT, [], {}, None, "", 0, "", False, [])._replace(**fields)


def frame(receiver, payload=b""):
    return Frame(0, receiver, "ethernet", payload, 0)


def turns(path):
    return dict(path.next_turns(7, NAMES))


def walked(*reports, flow=FLOW):
    """Return a path that has started, and got these pairs of a machine and its report."""
    path = Path(flow)
    turns(path)
    for name, given in reports:
        path.add(name, given)
    return path


def test_a_path_starts_once_at_the_node_of_its_client():
    path = Path(FLOW)
    start = (CLIENT_IP, SERVICE_IP, 8080, True)
    assert turns(path) == {"node-0": Turn(7, "tcp", CONNECT, {}, start=start)}
    assert turns(path) == {}
    assert (path.has_failed, path.works) == (True, False)


def test_each_receiver_gets_its_frames_once():
    frames = [frame(1, b"a"), frame(2), frame(9), frame(1, b"b")]
    path = walked(("node-0", report(frames=[list(sent) for sent in frames])))
    assert turns(path) == {
        "node-1": Turn(7, "tcp", CONNECT, {}, [frames[0], frames[3]]),
        "node-2": Turn(7, "tcp", CONNECT, {}, [frames[1]]),
    }
    assert turns(path) == {}
    assert path.has_failed


@pytest.mark.parametrize("given", [None, report(is_unknown=True), report(frames=[frame(3)])])
def test_an_incomplete_walk_neither_works_nor_fails(given):
    path = walked(("node-0", given), ("node-1", report()))
    assert turns(path) == {}
    assert (path.works, path.has_failed) == (False, False)


@pytest.mark.parametrize("outcome", [WORKS, REFUSED])
def test_the_first_outcome_ends_a_path_even_if_it_is_incomplete(outcome):
    first = report(outcome=outcome, frames=[frame(1)], is_unknown=True)
    path = walked(("node-0", first), ("node-1", report(outcome=WORKS | {"text": "later"})))
    assert turns(path) == {}
    assert (path.outcome, path.works, path.has_failed) == (
        outcome,
        outcome["ok"],
        not outcome["ok"],
    )


def test_a_path_that_never_ends_is_given_up(monkeypatch):
    monkeypatch.setattr(walked_paths, "MAX_TURNS", 5)
    path = walked()
    counts = []
    for _ in range(5):
        path.add("node-1", report(frames=[frame(1), frame(2)]))
        counts.append(len(turns(path)))
    assert counts == [2, 2, 2, 0, 0]
    assert not path.has_failed


def test_a_stage_keeps_its_steps_and_its_first_drop():
    path = walked(
        ("node-0", report(steps=IN_CLIENT)),
        ("node-1", report(steps=REPLY, drop="root martian")),
        ("node-2", report(drop="root no_route")),
    )
    assert (path.steps, path.drop) == (IN_CLIENT + REPLY, "node-1 root martian")


def test_a_new_stage_forgets_the_earlier_one_and_its_late_reports():
    early = report(steps=REQUEST, drop="root martian", mtu=1400, awaited="10.0.0.1")
    later = ("node-1", report(stage=FROM_CLIENT, steps=REPLY))
    path = walked(("node-0", early), later, ("node-2", early))
    assert (path.stage, path.steps, path.drop) == (FROM_CLIENT, REPLY, "")
    assert path.kind == walked(later).kind
    assert turns(path) == {}


def too_big(mtu, stage=FROM_SERVER):
    return report(stage=stage, mtu=mtu, drop="root too_big", steps=REPLY)


def test_the_sender_repeats_a_segment_twice_for_each_smaller_mtu_after_all_frames_are_done():
    path = walked(("node-1", report(stage=FROM_SERVER)), ("node-2", too_big(1400)))
    path.add("node-2", report(stage=FROM_SERVER, frames=[frame(2)]))
    assert list(turns(path)) == ["node-2"]
    assert turns(path) == {"node-1": Turn(7, "tcp", FROM_SERVER, {}, repeats=True)}
    assert (path.steps, path.drop) == ([], "")
    path.add("node-2", too_big(1400))
    assert list(turns(path)) == ["node-1"]
    path.add("node-2", too_big(1400))
    assert turns(path) == {}


def test_path_mtu_discovery_is_limited_in_each_stage_and_absent_from_the_handshake():
    path = walked()
    for stage, expected in ((CONNECT, 0), (FROM_CLIENT, 12), (FROM_SERVER, 12)):
        repeats = 0
        for mtu in range(1400, 1380, -1):
            path.add("node-0", too_big(mtu, stage))
            repeats += len(turns(path))
        assert repeats == expected


def all_paths(decisions):
    """Walk a flow on which node-0 makes all these decisions."""
    paths = [Path(FLOW)]
    for path in paths:
        paths += path.add("node-0", report(decisions=decisions))
    return paths


def test_a_few_decisions_are_combined_and_share_the_flow_by_their_weights():
    weights = {"a": [1, 3], "b": [2, 1, 5]}
    shares = {}
    for path in all_paths(weights):
        shares[path.options["node-0", "a"], path.options["node-0", "b"]] = path.share
    expected = {}
    for a, b in product(range(2), range(3)):
        expected[a, b] = weights["a"][a] / 4 * weights["b"][b] / 8
    assert shares == pytest.approx(expected)


@pytest.mark.parametrize(("options", "count"), [(6, 12), (7, 8), (9, 10)])
def test_from_eight_paths_on_each_option_is_taken_only_once(options, count):
    # The first path forks once for "a" and for each further option of "b".
    paths = all_paths({"a": [1, 1], "b": [1] * options})
    assert len(paths) == count
    assert {path.options["node-0", "b"] for path in paths} == set(range(options))
    assert sum(path.share for path in paths) == pytest.approx(1)


def test_a_new_decision_forks_however_many_paths_there_are_up_to_the_limit():
    assert len(all_paths({"a": [1] * 20, "b": [1, 1]})) == 21
    assert len(all_paths({"a": [1] * 200, "b": [1, 1]})) == MAX_PATHS


def test_a_turn_has_only_the_options_of_its_machine_that_are_not_the_first():
    path = Path(FLOW, {("node-0", "a"): 1, ("node-0", "b"): 0, ("node-1", "c"): 2})
    assert turns(path)["node-0"].options == {"a": 1}


def test_paths_are_of_one_kind_only_if_they_fail_at_one_place_in_one_way():
    passed = ("node-0", report())
    dropped = ("node-1", report(drop="root martian"))
    awaiting = ("node-1", report(awaited="10.0.0.1"))
    different = [
        walked(dropped),
        walked(dropped, flow=FLOW._replace(protocol="udp")),
        walked(("node-1", report(drop="root martian", stage=FROM_CLIENT))),
        walked(dropped, ("node-0", report(outcome=REFUSED))),
        walked(awaiting),
        walked(("node-1", report(awaited="10.0.0.2"))),
        walked(passed, ("node-1", report())),
        walked(passed, ("node-2", report())),
    ]
    assert len({path.kind for path in different}) == len(different)
    assert walked(passed, dropped, ("node-2", report(awaited="x"))).kind == different[0].kind
    assert walked(passed, awaiting, ("node-2", report())).kind == different[4].kind
    assert walked(("node-2", report())).kind == different[-1].kind


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"steps": TO_WIRE}, {}),
        ({"steps": TO_WIRE, "outcome": REFUSED}, {"result": "refused", "text": "refused"}),
        ({"steps": TO_WIRE, "stage": FROM_CLIENT}, {"purpose": "full-size"}),
        (
            {"steps": [step(WEB, "sent", header=SYN_ACK), *TO_WIRE], "stage": FROM_SERVER},
            {"purpose": "full-size", "endpoint_port": 80},
        ),
        (
            {"steps": [], "stage": FROM_SERVER},
            {"purpose": "full-size", "endpoint": SERVICE_IP, "endpoint_port": 8080},
        ),
    ],
)
def test_a_failed_path_looks_like_a_probe_to_its_endpoint(fields, expected):
    defaults = {"address": SERVICE_IP, "port": 8080, "endpoint": WEB_IP, "endpoint_port": 80}
    if "purpose" in expected:
        defaults["text"] = "small packets pass, but a full-size one is lost"
    path = walked(("node-0", report(**fields)))
    assert path.exchange(frozenset()) == lost(*fields["steps"], **defaults | expected)


def test_the_steps_of_routers_get_their_true_direction():
    path = walked(("node-0", report(steps=[REQUEST[0], step(("r1", "root"), "x", header=SYN_ACK)])))
    assert path.exchange(frozenset(["r1"])).steps[1]["direction"] == "reply"


def dropped_at(name):
    return Path(FLOW, {("node-0", "a"): 1}, drop=name)


@pytest.mark.parametrize(("kinds", "count"), [(2, 64), (100, 100), (300, 256)])
def test_each_kind_of_failure_is_recorded_before_any_is_repeated(kinds, count):
    failed = [dropped_at("common") for _ in range(70)]
    failed += [dropped_at(f"rare-{number}") for number in range(kinds - 1)]
    repetitions = worth_recording(failed)
    in_order = [failed[0], *failed[70:], *failed[1:70]]
    assert [path.original for path in repetitions] == in_order[:count]
    first = repetitions[0]
    assert (first.flow, first.options, first.drop) == (FLOW, failed[0].options, "")


def test_a_flow_fails_by_the_share_of_all_its_failed_paths_if_a_repetition_confirms_one():
    other = FLOW._replace(port=81)
    failed = [Path(FLOW, share=1 / 3), Path(FLOW, share=1 / 3), Path(other), Path(other)]
    recorded = [Path(FLOW, original=failed[1]), Path(other, original=failed[2], outcome=WORKS)]
    exchanges = (recorded[0].exchange(frozenset()),)
    assert failures_of(failed, recorded, frozenset()) == {FLOW: Failure(FLOW, exchanges, 0.666667)}


def test_a_share_never_exceeds_one():
    failed = [Path(FLOW), Path(FLOW)]
    assert failures_of(failed, worth_recording(failed), frozenset())[FLOW].share == 1
