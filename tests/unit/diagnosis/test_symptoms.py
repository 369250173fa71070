"""What a trace states without a known cause, and which machines it examines next."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Depth, Finding, Subject
from podwire.diagnosis.core.explainers.symptoms import describe
from podwire.diagnosis.core.model.attempt import Lookup
from podwire.diagnosis.core.probes.suspects import suspects, unanswered_path
from tests.support.diagnosis.bare_attempts import CLIENT, SERVER_IP, attempt, exchange, step
from tests.support.diagnosis.evidence import cluster, node, node_ip, pod, service, session

DROP = step("node-1", "drop", netns="cni-web", detail="no socket")
OK = exchange(result="ok")


def test_a_symptom_is_about_the_target_and_suggests_further_commands() -> None:
    assert describe(attempt(OK, exchange(DROP), target="Pod/web"), {"cni-web": "web"}) == Finding(
        "symptom",
        Depth.UNKNOWN,
        "The cause is unknown; the request ends on node-1, pod web: no socket.",
        "Run 'podwire diagnose', and 'podwire trace -v' for every step.",
        Subject("Pod", "web", "default"),
    )
    assert describe(attempt(exchange()), {}).subject == Subject("Address", SERVER_IP)


@pytest.mark.parametrize(
    ("failed", "symptom"),
    [
        (
            attempt(exchange(), lookup=Lookup("web", "dns", error="SERVFAIL")),
            "the lookup of web fails (SERVFAIL)",
        ),
        (attempt(exchange(), lookup=Lookup("web", "dns")), "the probe was not seen on any node"),
        (attempt(exchange(step("node-0"), purpose="request")), "last seen on node-0: route"),
        (
            attempt(OK, sent=9, lost=2, losses=(exchange(step("node-2")), exchange())),
            "2 of 9 probes are lost; last seen on node-2: route",
        ),
        (attempt(OK, exchange(result="ok", round_trip_s=1.0)), "the round trip takes 1.0 s"),
    ],
)
def test_the_earliest_problem_is_the_symptom(failed: Any, symptom: str) -> None:
    assert describe(failed, {}).cause == f"The cause is unknown; {symptom}."


def test_a_round_trip_below_one_second_is_healthy() -> None:
    assert describe(attempt(OK, exchange(result="ok", round_trip_s=0.999)), {}) is None
    assert describe(attempt(), {}) is None


@pytest.mark.parametrize(
    ("fields", "cause", "remedy"),
    [
        (
            {"tls_reason": "CERTIFICATE_VERIFY_FAILED", "verify_message": "expired"},
            "client does not trust the certificate of web:80: expired.",
            "--insecure",
        ),
        ({"tls_reason": "WRONG_VERSION_NUMBER"}, "Port 80 of web does not speak", "http://web:80"),
        ({}, "web:80 accepts connections, but there is no response within 1 s:", "tcpdump"),
        ({"result": "http-error", "http_status": 503}, "fails the request (HTTP 503).", "logs"),
        ({"result": "refused", "text": "reset"}, "fails the request (reset).", "logs"),
    ],
)
def test_a_failed_request_is_the_servers_fault(fields: Any, cause: str, remedy: str) -> None:
    found = describe(attempt(OK, exchange(purpose="request", **fields), host="web"), {})
    assert cause in found.cause
    assert remedy in found.remedy


def test_suspects_are_the_unread_nodes_of_the_target_then_failed_and_then_bgp_peers() -> None:
    sessions = [
        session("reflector"),
        session("member", protocol="gossip"),
        session("failed", protocol="gossip", up=False),
        session("node-0"),
        session("silent"),
        session(""),
    ]
    objects = [pod("unscheduled", labels={"app": "web"}, spec={"nodeName": None})]
    for number, name in enumerate(("unrelated", "by-address", "by-host", "web")):
        objects += [service(name, ip=f"10.96.0.{number}"), pod(name, node=f"of-{name}")]
    evidence = cluster(node("node-0", sessions=sessions), objects=objects, silent={"silent": ""})
    failed = attempt(exchange(address="10.96.0.1"), host="by-host.default", target="Pod/web")
    assert suspects(failed, evidence) == [
        *("of-web", "of-by-host", "of-by-address"),
        *("failed", "reflector"),
    ]
    lonely = cluster(objects=[pod("web", node="node-7")])
    assert suspects(failed, lonely) == ["node-7"]


def test_an_unanswered_attempt_involves_the_machines_and_pods_that_it_met_or_sought() -> None:
    pods = [pod("client", ip=CLIENT.ip), pod("web", node="node-1", ip=SERVER_IP)]
    evidence = cluster(objects=pods)
    hops = [step("node-0", next_hop=ip) for ip in ("", node_ip("node-2"), SERVER_IP, "8.8.8.8")]
    assert unanswered_path(attempt(OK, exchange(*hops)), evidence) == {
        *("node-0", "node-1", "node-2"),
        *("client", "web"),
    }
    assert unanswered_path(attempt(lookup=Lookup("web", "dns", error="timeout")), evidence) == {
        "client"
    }
    for answered in (
        attempt(OK, exchange(http_status=503), exchange(tls_reason="X")),
        attempt(lookup=Lookup("web", "dns", error="NXDOMAIN")),
    ):
        assert unanswered_path(answered, evidence) == set()
