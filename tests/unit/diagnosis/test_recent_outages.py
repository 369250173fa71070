"""What clients have lost is followed by ``diagnose``, and added to the result of a trace."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.history.losses import (
    MAX_FLOWS,
    connections_of,
    flows_of_clients,
    losses_of,
    why_dropped,
)
from podwire.diagnosis.core.history.recent_outages import with_outages
from podwire.diagnosis.core.model.attempt import Destination, Flow
from podwire.diagnosis.core.model.finding import Depth, about_machine
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.histories import command, dropped_flow, effect, history, job, lapse
from tests.support.diagnosis.packets import (
    CLIENT_IP,
    NODE_0_IP,
    NODE_1_IP,
    REQUEST,
    SERVICE_IP,
    WEB,
    WEB_IP,
    attempt,
    exchange,
    lost,
    scene,
)

CONTAINER = "web/main"
CUT = about_machine("link-cut", Depth.LINK, "node-0", "The link is cut", "Heal it.")
SYMPTOM = about_machine("symptom", Depth.UNKNOWN, "node-0", "It fails", "Look.")
WORKING = attempt(exchange(*REQUEST))
FLAPPING_SESSION = {
    "drops": [dropped_flow(35, 20, 5)],
    "lapses": [lapse("BGP", "node-1", 35, 20, 5)],
}


def remembering(*commands, **records):
    return scene(history("node-0", *commands, **records))


def traced(evidence, made=WORKING, finding=None, *, is_delivered=True):
    return with_outages(made, finding, evidence, is_delivered=is_delivered)


def test_expected_and_old_drops_are_no_losses():
    drops = [dropped_flow(9, reason="too_big"), dropped_flow(1802, 1801, 5)]
    assert [loss.period for loss in losses_of(remembering(drops=drops))] == [(1801, 1800), (5, 4)]


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"dialed": SERVICE_IP}, "from client to Service web (10.96.0.20:80)"),
        ({"source": NODE_1_IP}, "from node-1 to web (10.244.1.5:80)"),
        ({"source": "192.0.2.1", "dialed": "192.0.2.2"}, "from 192.0.2.1 to 192.0.2.2:80"),
    ],
)
def test_the_ends_of_a_connection_have_their_names(fields, text):
    evidence = remembering(drops=[dropped_flow(5, **fields)])
    assert connections_of(losses_of(evidence)[0], evidence) == text


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"reason": "no_socket"}, "nothing listened on port 80 of web"),
        ({"detail": "default/web has no endpoints"}, "the Service had no ready endpoints"),
        ({"detail": "-A FORWARD -o cni0 -j DROP"}, "the ingress rules of a network policy"),
        ({"detail": "the link is cut (podwire heal)"}, "node-0 dropped them (the link is cut)"),
        ({}, "node-0 dropped them (no_route)"),
    ],
)
def test_the_recorded_reason_is_put_into_words(fields, text):
    evidence = scene(history("node-0", drops=[dropped_flow(5, **fields)]), network="flannel")
    assert why_dropped(losses_of(evidence)[0], evidence).startswith(text)


def followed(*drops, listeners=(), objects=()):
    sockets = WEB, {"listeners": [build.listener(80), *listeners]}
    return flows_of_clients(scene(history("node-0", drops=drops), sockets, objects=objects))


def test_the_recent_flows_of_pods_are_followed_the_latest_first():
    drops = dropped_flow(121, protocol="udp"), dropped_flow(9, 5, dialed=SERVICE_IP)
    assert followed(
        *drops, dropped_flow(2, protocol="icmp"), listeners=[build.listener(80, "udp")]
    ) == [
        Flow("node-0", CLIENT_IP, SERVICE_IP, 80, "tcp"),
        Flow("node-0", CLIENT_IP, WEB_IP, 80, "udp"),
    ]


@pytest.mark.parametrize(
    "flow",
    [
        pytest.param(dropped_flow(122), id="old"),
        pytest.param(dropped_flow(5, source=NODE_0_IP), id="from a node"),
        pytest.param(dropped_flow(5, source="10.244.2.5"), id="from a pod without a namespace"),
        pytest.param(dropped_flow(5, dialed_port=81), id="closed port"),
        pytest.param(dropped_flow(5, dialed_port=82), id="port on loopback"),
        pytest.param(dropped_flow(5, dialed="192.0.2.1"), id="unused address"),
        pytest.param(dropped_flow(5, dialed=SERVICE_IP, dialed_port=81), id="no port of a Service"),
        pytest.param(dropped_flow(5, dialed="10.96.0.21"), id="no endpoints"),
    ],
)
def test_a_flow_that_need_not_work_is_not_followed(flow):
    objects = build.service("empty", ip="10.96.0.21"), build.pod("gone", ip="10.244.2.5")
    assert (
        followed(flow, listeners=[build.listener(82, address="127.0.0.1")], objects=objects) == []
    )


def test_a_terminating_server_need_not_respond():
    terminating = build.pod("web", ip=WEB_IP, metadata={"deletionTimestamp": "now"})
    assert followed(dropped_flow(5), objects=[terminating]) == []


def test_the_followed_flows_are_limited():
    ports = range(1, MAX_FLOWS + 2)
    drops = [dropped_flow(5, dialed_port=port) for port in ports]
    assert len(followed(*drops, listeners=map(build.listener, ports))) == MAX_FLOWS


# Traces


def test_a_working_trace_notes_the_latest_outage_of_its_connections():
    drops = [dropped_flow(200, 11), dropped_flow(150, dialed=SERVICE_IP)]
    finding, (note,) = traced(remembering(drops=drops))
    assert finding is None
    assert note == (
        "connections from client to web (10.244.1.5:80) lost 4 packets in 2 outages, "
        "the last one 10 s ago: node-0 dropped them (no_route)"
    )


@pytest.mark.parametrize(
    ("flow", "is_noted"),
    [
        (dropped_flow(121), True),
        (dropped_flow(122), False),
        (dropped_flow(5, dialed=SERVICE_IP), True),
        (dropped_flow(5, destination="10.244.2.5"), True),
        (dropped_flow(5, source=NODE_0_IP), False),
        (dropped_flow(5, protocol="udp"), False),
        (dropped_flow(5, port=81, dialed_port=81), False),
    ],
)
def test_only_recent_outages_of_the_same_client_and_target_are_noted(flow, is_noted):
    for made in (WORKING, attempt(onward=(WORKING,))):
        _, notes = traced(remembering(drops=[flow]), made)
        assert bool(notes) == is_noted


def test_an_outage_that_continues_needs_no_note():
    evidence = remembering(drops=[dropped_flow(5)])
    assert traced(evidence, finding=CUT) == (CUT, [])
    assert traced(evidence, is_delivered=False) == (None, [])


def test_the_note_names_the_lapse_or_the_change_behind_the_outage():
    drops = [dropped_flow(11)]
    down = lapse("server", "API server", 11, detail="reset")
    _, (note,) = traced(remembering(drops=drops, lapses=[down]))
    assert "lost 2 packets 10 s ago" in note
    assert "; node-0's connection to the API server had gone down: the last error was reset" in note

    forwarding = effect("sysctl", "ip_forward")
    commands = command("off", 12, forwarding), command("on", 9, forwarding)
    _, (note,) = traced(remembering(*commands, drops=drops))
    assert note.endswith("; that followed a change (on node-0: off)")


@pytest.mark.parametrize("known", [None, SYMPTOM])
def test_a_flap_is_the_cause_of_a_trace_that_has_no_other(known):
    evidence = remembering(**FLAPPING_SESSION)
    finding, (note,) = traced(evidence, finding=known)
    assert finding.cause.startswith("The connection works now, but will fail again: node-0's BGP")
    assert "3 outages" in note
    finding, _ = traced(evidence, attempt(lost()), known, is_delivered=False)
    assert finding.cause.startswith("node-0's BGP session with node-1 flaps")


HTTP_ERROR = attempt(exchange(), exchange(purpose="request", result="http-error", http_status=502))


@pytest.mark.parametrize(
    ("made", "known", "is_delivered"),
    [(WORKING, CUT, True), (attempt(lost()), CUT, False), (HTTP_ERROR, SYMPTOM, False)],
)
def test_a_flapping_session_is_a_note_beside_a_cause_or_a_response(made, known, is_delivered):
    finding, (note,) = traced(
        remembering(**FLAPPING_SESSION), made, known, is_delivered=is_delivered
    )
    assert finding == known
    assert "flaps" in note


def test_the_error_of_a_proxy_is_no_response_of_its_backend():
    made = attempt(*HTTP_ERROR.exchanges, backend=attempt(lost()))
    finding, _ = traced(remembering(**FLAPPING_SESSION), made, SYMPTOM, is_delivered=False)
    assert finding.kind == "flapping"


@pytest.mark.parametrize(
    ("line", "made", "is_blamed"),
    [
        ("link down", effect("device", "eth0", "up", "down"), True),
        ("link down", effect("device", "eth9", "up", "down"), False),
        ("link mtu", effect("device", "eth0", "mtu 1500", "mtu 1499"), False),
        ("route del", effect("route", "10.244.1.0/24", before="route"), True),
        ("route del", effect("route", "10.244.2.0/24", before="route"), False),
    ],
)
def test_a_job_that_keeps_removing_a_part_of_the_path_needs_no_drop(line, made, is_blamed):
    evidence = remembering(*job(line, made))
    finding, notes = traced(evidence, finding=CUT, is_delivered=False)
    assert finding.cause.startswith("The link is cut, after a program has made") == is_blamed
    assert finding.replaced_kinds == (("link-cut",) if is_blamed else ())
    assert notes == []


SERVICE = Destination("web:80", "web", 80, "tcp", kind="Service")
POD = SERVICE._replace(kind="Pod")
BY_SERVICE = attempt(exchange(address=SERVICE_IP, endpoint=WEB_IP), destination=SERVICE)


@pytest.mark.parametrize(
    ("made", "kind", "will_fail"),
    [
        (BY_SERVICE, "ready", True),
        (WORKING, "ready", False),
        (attempt(exchange(), destination=POD), "ready", False),
        (WORKING, "run", True),
        (attempt(exchange(), exchange(endpoint=CLIENT_IP)), "run", False),
    ],
)
def test_the_only_servers_restarts_concern_all_clients_and_its_readiness_a_services(
    made, kind, will_fail
):
    lapses = [lapse("run", "client/main", 35, 20, 5), lapse(kind, CONTAINER, 35, 20, 5)]
    finding, _ = traced(remembering(lapses=lapses), made)
    assert (finding and finding.subject.name) == ("web" if will_fail else None)


def test_a_single_lapse_of_the_server_is_only_a_note():
    finding, (note,) = traced(remembering(lapses=[lapse("ready", CONTAINER, 9)]), BY_SERVICE)
    assert finding is None
    assert note.startswith("pod web had become unready 9 s ago, for 1 s; the readiness probe")
