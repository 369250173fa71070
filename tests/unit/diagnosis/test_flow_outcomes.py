"""Failed flows become findings, and each fault is reported once."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.diagnosis.core import causes
from podwire.diagnosis.core.flows import outcomes
from podwire.diagnosis.core.model.attempt import (
    Attempt,
    Client,
    Destination,
    Failure,
    Flow,
)
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.packets import (
    CLIENT,
    CLIENT_IP,
    NODE_0,
    NODE_0_IP,
    NODE_1,
    NODE_1_IP,
    SERVICE_IP,
    TO_NODE_0,
    TO_NODE_1,
    WEB_IP,
    cut_between_nodes,
    drop,
    filtered,
    header,
    ingress_policy,
    lost,
    policy_drop,
    rule,
    scene,
)

FLOW = Flow("node-0", CLIENT_IP, WEB_IP, 80, "tcp")
NO_ROUTE = lost(*TO_NODE_0, drop(NODE_0, "no_route"))
WEB_SUBJECT = Subject("Pod", "web", "default")
FAILS = "Connections from client to Pod web (10.244.1.5:80) fail"


def failed(failure=NO_ROUTE, share=1.0, **flow):
    """Return the attempt for a flow."""
    return outcomes.attempt_of(Failure(FLOW._replace(**flow), (), share), failure, scene())


def test_an_attempt_names_the_objects_at_the_ends_of_its_flow():
    client = Client("client", "node-0", CLIENT_IP, "client", "default")
    pod = Destination("10.244.1.5:80", WEB_IP, 80, "tcp", "", "", "Pod", "web", "default")
    assert failed(share=0.5) == Attempt(client, pod, exchanges=(NO_ROUTE,), share=0.5)
    service = failed(lost(address=SERVICE_IP), address=SERVICE_IP).destination
    assert (service.kind, service.name) == ("Service", "web")
    plain = failed(source=NODE_0_IP, address=NODE_1_IP, port=0, protocol="icmp")
    assert plain.client == Client("node-0", "node-0", NODE_0_IP)
    assert plain.destination == Destination(NODE_1_IP, NODE_1_IP, 0, "icmp")


def examples(*exchanges, evidence=None):
    attempts = outcomes.losses([Failure(FLOW, exchanges, 1.0)], evidence or scene())
    return [example.exchanges[0] for example in attempts]


def test_one_example_is_kept_for_each_place_reason_and_rule_or_destination():
    elsewhere = header(dst="10.9.9.9")
    different = [
        NO_ROUTE,
        lost(drop(NODE_1, "no_route")),
        lost(drop(CLIENT, "no_route")),
        lost(drop(NODE_0, "martian")),
        lost(drop(NODE_0, "no_route", header=elsewhere)),
        lost(filtered(NODE_0, rule())),
        lost(filtered(NODE_0, rule()), address="fd00::1"),
        lost(filtered(NODE_0, rule(text="-p tcp -j DROP"))),
        lost(),
        lost(port=81),
        lost(address=SERVICE_IP),
    ]
    alike = [
        lost(drop(NODE_0, "no_route"), port=81),
        lost(filtered(NODE_0, rule(), header=elsewhere)),
    ]
    assert examples(different[0], alike[0], *different[1:], alike[1]) == different


def test_at_most_48_examples_are_kept():
    many = [lost(port=port) for port in range(50)]
    assert examples(*many) == many[:48]


def test_the_probes_of_a_kubelet_get_their_own_example():
    sources = (CLIENT_IP, NODE_0_IP, NODE_1_IP)
    failures = [Failure(FLOW._replace(source=source), (NO_ROUTE,), 1.0) for source in sources]
    kept = [example.client.ip for example in outcomes.losses(failures, scene())]
    assert kept == [CLIENT_IP, NODE_1_IP]


def test_a_drop_by_a_policy_that_works_as_written_is_no_loss():
    denied = lost(*TO_NODE_1, policy_drop())
    assert examples(denied, evidence=scene(objects=(ingress_policy(),), network="flannel")) == []
    assert examples(denied, evidence=scene(network="flannel")) == [denied]


def finding(name, kind=FindingKind.STRAY_ROUTE, depth=Depth.KERNEL, **fields):
    """Return a finding whose cause, remedy and subject are unique to its name."""
    defaults = {"remedy": f"repair {name}", "subject": Subject("Machine", name)}
    return Finding(kind, depth, name, **defaults | fields)


@pytest.fixture
def merge(monkeypatch):
    """Merge the findings of the checks with pairs of an attempt and its cause."""

    def run(checked, *explained, evidence=None):
        cause_by_id = {id(tried): cause for tried, cause in explained}
        monkeypatch.setattr(causes, "examine", lambda _: list(checked))
        monkeypatch.setattr(causes, "explain", lambda tried, _: cause_by_id[id(tried)])
        return outcomes.with_outcomes([tried for tried, _ in explained], evidence or scene())

    return run


CAUSE = finding("cause")
REPORTED = replace(CAUSE, effects=(f"{FAILS}.",))


def test_a_new_cause_is_added_once_with_its_first_flow_and_ranked(merge):
    deep, shallow = finding("deep", depth=Depth.LINK), finding("shallow", depth=Depth.SERVICE)
    found = merge([shallow, deep], (failed(), CAUSE), (failed(port=81), CAUSE))
    assert found == [deep, REPORTED, shallow]


@pytest.mark.parametrize(
    ("fields", "what"),
    [
        ({"share": 0.995}, "About 100 % of the connections from client to Pod web (10.244.1.5:80)"),
        ({"share": 0.996, "address": "10.9.9.9"}, "Connections from client to 10.9.9.9:80"),
        (
            {"share": 0.5, "address": "10.9.9.9"},
            "About 50 % of the connections from client to 10.9.9.9:80",
        ),
    ],
)
def test_the_effect_says_which_connections_fail(merge, fields, what):
    assert merge([], (failed(**fields), CAUSE))[0].effects == (f"{what} fail.",)


SAME_FAULT = [
    finding("other", problem="cause"),
    finding("other", remedy=CAUSE.remedy),
    finding("other", subject=CAUSE.subject),
]


@pytest.mark.parametrize("same", SAME_FAULT)
def test_a_fault_that_the_checks_report_is_not_repeated(merge, same):
    unrelated = finding("unrelated", FindingKind.MTU, subject=CAUSE.subject)
    assert merge([unrelated, same], (failed(), CAUSE)) == [unrelated, same]
    assert outcomes.joined([same, finding("x")], [CAUSE]) == [same, finding("x")]


def test_earlier_findings_about_other_faults_are_kept_and_ranked():
    deep = finding("deep", depth=Depth.LINK)
    assert outcomes.joined([CAUSE], [deep]) == [deep, CAUSE]


def test_a_note_becomes_a_problem_when_traffic_fails_by_it(merge):
    note, other = replace(CAUSE, is_note=True), finding("other")
    assert merge([note, other], (failed(), CAUSE)) == [REPORTED, other]
    intended = replace(CAUSE, kind=FindingKind.SOURCE_RANGES)
    (kept,) = merge([note], (failed(), intended))
    assert (kept.problem, kept.is_note) == (note.problem, True)


@pytest.mark.parametrize(
    ("flow", "cause", "is_note"),
    [
        ({}, finding("x", FindingKind.SOURCE_RANGES), True),
        ({}, finding("x", FindingKind.PINGS_IGNORED), True),
        ({}, finding("x", FindingKind.TRAFFIC_POLICY), False),
        ({"source": NODE_0_IP}, finding("x", FindingKind.TRAFFIC_POLICY), True),
        ({"port": 0}, finding("x", depth=Depth.FIREWALL), True),
        ({}, finding("x", depth=Depth.FIREWALL, is_note=True), False),
        ({"port": 0}, CAUSE, False),
    ],
)
def test_a_cause_from_which_no_real_client_suffers_is_a_note(merge, flow, cause, is_note):
    assert merge([], (failed(**flow), cause))[0].is_note == is_note


def test_a_policy_mistake_has_the_kind_that_the_checks_give_it(merge):
    (found,) = merge([], (failed(), finding("x", FindingKind.POLICY_SERVICE_PORT)))
    assert found.kind == FindingKind.POLICY_PORT


CUT = cut_between_nodes()
STOPPED = ("node-1", {"daemon_faults": [build.daemon_fault("flanneld")]})


@pytest.mark.parametrize(
    ("fault", "cause", "failure", "kind"),
    [
        (CUT, finding("x", depth=Depth.LINK), NO_ROUTE, FindingKind.LINK_CUT),
        (CUT, finding("x", depth=Depth.LINK), lost(endpoint="172.18.0.12"), CAUSE.kind),
        (CUT, CAUSE, NO_ROUTE, CAUSE.kind),
        (STOPPED, finding("x", depth=Depth.DAEMON, node="node-1"), NO_ROUTE, "daemon-stopped"),
        (STOPPED, finding("x", depth=Depth.DAEMON, node="node-0"), NO_ROUTE, CAUSE.kind),
    ],
)
def test_a_cause_is_replaced_with_the_obstacle_of_its_depth_and_place(
    merge, fault, cause, failure, kind
):
    crashed = ("node-2", {"daemon_faults": [build.daemon_fault("kubelet", "crashed")]})
    evidence = scene(fault, crashed)
    assert merge([], (failed(failure), cause), evidence=evidence)[0].kind == kind


def test_a_stray_route_is_reported_next_to_missing_rules(merge):
    rules = build.mismatch("rules", "nat", wanted="chains", daemon="kube-proxy")
    evidence = scene(("node-0", {"mismatches": [rules]}))
    stray = finding("stray", FindingKind.STRAY_ROUTE, Depth.KERNEL, node="node-0")
    assert merge([], (failed(NO_ROUTE), stray), evidence=evidence)[0].kind == stray.kind


def session(kind=FindingKind.SESSION_DOWN, depth=Depth.SESSION, peer="node-0"):
    return finding("follower", kind, depth, node="node-1", peer=peer)


PROBE = finding("follower", FindingKind.POD_PROBE, Depth.WORKLOAD, subject=WEB_SUBJECT)
OF_KUBELET = {"node": "node-1", "source": NODE_1_IP}


@pytest.mark.parametrize(
    ("flow", "cause", "other", "is_effect"),
    [
        ({}, CAUSE, session(), True),
        ({}, CAUSE, session(FindingKind.LINK_BROKEN), True),
        ({}, CAUSE, session(peer="node-2"), False),
        ({}, CAUSE, session(depth=Depth.KERNEL), False),
        ({}, CAUSE, session(FindingKind.CLUSTER_SPLIT), False),
        ({}, finding("cause", FindingKind.PINGS_IGNORED), session(), False),
        (OF_KUBELET, CAUSE, PROBE, True),
        ({}, CAUSE, PROBE, False),
        (OF_KUBELET, CAUSE, replace(PROBE, subject=Subject("Pod", "other", "default")), False),
        ({}, replace(CAUSE, subject=WEB_SUBJECT), PROBE, True),
        (OF_KUBELET, CAUSE, replace(PROBE, kind=FindingKind.POD_CRASH), False),
    ],
)
def test_sessions_and_probes_on_the_path_of_a_lost_flow_become_its_effects(
    merge, flow, cause, other, is_effect
):
    found = {result.cause: result.effects[1:] for result in merge([other], (failed(**flow), cause))}
    assert found == ({"cause": ("follower",)} if is_effect else {"cause": (), "follower": ()})


@pytest.mark.parametrize("cause", [None, finding("symptom", depth=Depth.UNKNOWN)])
def test_losses_without_a_cause_are_reported_once_for_each_place(merge, cause):
    at_node_1 = failed(lost(drop(NODE_1, "martian")))
    first, second = merge([], (failed(), cause), (failed(port=81), cause), (at_node_1, cause))
    assert (first.kind, first.node, second.node) == (FindingKind.TRAFFIC_LOST, "node-0", "node-1")
    assert first.cause == (
        f"{FAILS} for an unknown reason; the request ends on node-0: no_route: details."
    )
    assert first.remedy == "See each step: podwire trace -v client 10.244.1.5:80"


def test_a_cause_for_one_loss_also_covers_the_others_at_that_place_for_that_reason(merge):
    assert merge([], (failed(port=81), None), (failed(), CAUSE)) == [REPORTED]
    martian = failed(lost(drop(NODE_0, "martian")))
    assert len(merge([], (martian, None), (failed(), CAUSE))) == 2


def test_the_suggested_trace_repeats_the_flow(merge):
    of_node = failed(lost(), source=NODE_0_IP, protocol="udp")
    (found,) = merge([], (of_node, None))
    assert found.node == "node-0"
    assert found.remedy.endswith("podwire trace -v --udp node-0 10.244.1.5:80")
    in_shop = replace(failed(), client=Client("shop/a", "node-0", CLIENT_IP, "a", "shop"))
    assert merge([], (in_shop, None))[0].remedy.endswith("trace -v -n shop a 10.244.1.5:80")


def test_a_machine_that_followed_no_flows_is_a_note():
    note = outcomes.unchecked("node-1", "timeout")
    assert (note.kind, note.node, note.is_note) == (FindingKind.NOT_CHECKED, "node-1", True)
    assert note.cause == "The connections through node-1 were not checked (timeout)."
