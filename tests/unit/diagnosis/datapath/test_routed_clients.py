"""A client routes the Service range through a node; its route is blamed only if it is wrong."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core import causes
from podwire.diagnosis.core.datapath.suspects import is_cleared, trials_for
from podwire.diagnosis.core.flows.flow_plan import planned_flows
from podwire.diagnosis.core.model.attempt import Client, Effect
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.packets import (
    NODE_0,
    NODE_0_IP,
    NODE_1,
    SERVICE_IP,
    WEB,
    WEB_IP,
    as_reply,
    attempt,
    changed,
    drop,
    header,
    lost,
    scene,
    step,
    unresolved,
)

LAPTOP, LAPTOP_IP = ("laptop", "root"), build.node_ip("laptop")
DIALED, TRANSLATED = header(LAPTOP_IP, SERVICE_IP), header(LAPTOP_IP, WEB_IP)
NOWHERE = "172.18.0.99"
ROUTE = {"table": "main", "device": "eth0", "repair": f"ip route del {build.SERVICE_CIDR}"}


def cluster(via):
    text = f"{build.SERVICE_CIDR} via {via} dev eth0"
    stray = build.mismatch("foreign-route", build.SERVICE_CIDR, found=text, **ROUTE)
    healthy = scene()
    nodes = {**healthy.nodes, "laptop": build.node("laptop", root={"deviations": [stray]})}
    topology = build.topology(*healthy.nodes, build.machine("laptop", "client"))
    return healthy.with_facts(nodes=nodes, topology=topology)


def failure(via, *later):
    lookup = step(LAPTOP, "route", route=build.route(build.SERVICE_CIDR, via))
    steps = [*changed([step(LAPTOP, "sent"), lookup], header=DIALED), *later]
    return attempt(lost(*steps, address=SERVICE_IP), client=Client("laptop", "laptop", LAPTOP_IP))


def after_failed_trials(failed, evidence):
    trials = trials_for([failed], evidence)
    assert trials
    results = {(flow, trial): Effect.NONE for trial, flows in trials.items() for flow in flows}
    return evidence.with_facts(undo_repairs=results)


@pytest.mark.parametrize("reason", ["no_socket", "martian"])
def test_a_reply_that_bypasses_its_translation_is_the_cause_and_not_the_cleared_route(reason):
    there = [step(NODE_0, "dnat"), step(NODE_1, "receive"), step(WEB, "deliver")]
    back = as_reply(step(WEB, "sent"), step(NODE_1, "receive"), drop(LAPTOP, reason))
    back = changed(back, header=header(WEB_IP, LAPTOP_IP))
    failed = failure(NODE_0_IP, *changed(there, header=TRANSLATED), *back)
    evidence = cluster(NODE_0_IP)
    accused = causes.explain(failed, evidence)
    tried = after_failed_trials(failed, evidence)
    assert (is_cleared(accused, failed, evidence), is_cleared(accused, failed, tried)) == (
        False,
        True,
    )
    finding = causes.explain(failed, tried)
    assert finding.kind == "untranslated-reply"
    assert "bypasses node-0, which translated the request without masquerading" in finding.cause


def test_a_route_by_which_the_packet_reaches_no_node_stays_the_cause():
    failed = failure(NOWHERE, unresolved(LAPTOP, NOWHERE, header=DIALED))
    finding = causes.explain(failed, after_failed_trials(failed, cluster(NOWHERE)))
    assert finding.kind == "stray-route"


@pytest.mark.parametrize(("via", "is_followed"), [(NODE_0_IP, True), (NOWHERE, False)])
def test_diagnose_follows_a_client_to_the_services_that_it_routes_through_a_node(via, is_followed):
    flows = {(flow.node, flow.address) for flow in planned_flows(cluster(via))}
    assert (("laptop", SERVICE_IP) in flows) is is_followed
