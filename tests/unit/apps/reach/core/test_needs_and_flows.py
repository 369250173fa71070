"""The connections that objects imply, and the flows that a user asks about."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Connection, FlowResult, UsageError
from podwire.apps.reach.core.flows import MAX_FLOWS, Question, questions_of
from podwire.apps.reach.core.needs import Callback, callbacks
from podwire.apps.reach.core.ranges import port_of, ports
from tests.support.reach.ends import tcp

FLOW = {"from": "web", "to": "api:80", "expect": "open"}


def test_the_api_server_calls_the_services_of_webhooks_and_apis_by_default_on_port_443() -> None:
    service = {"namespace": "ops", "name": "s"}
    hooks = [
        {"name": "outside", "clientConfig": {"url": "https://example.com"}},
        {"name": "check", "clientConfig": {"service": service | {"port": 8443}}},
    ]
    objects = [
        {"kind": "APIService", "metadata": {"name": "v1.x"}, "spec": {"service": service}},
        {"kind": "APIService", "metadata": {"name": "local"}, "spec": {}},
        {"kind": "Other", "metadata": {"name": "o"}, "spec": {"service": service}},
        {"kind": "ValidatingWebhookConfiguration", "metadata": {"name": "w"}, "webhooks": hooks},
    ]
    assert list(callbacks(objects)) == [
        Callback("APIService v1.x", "ops", "s", 443),
        Callback("webhook check", "ops", "s", 8443),
    ]


def test_the_definitions_that_share_a_conversion_webhook_are_one_callback() -> None:
    client = {"service": {"namespace": "ops", "name": "s", "port": 9443}}
    spec = {"conversion": {"webhook": {"clientConfig": client}}}
    objects = [
        {"kind": "CustomResourceDefinition", "metadata": {"name": name}, "spec": spec}
        for name in ("a.x", "b.x")
    ]
    assert list(callbacks(objects)) == [
        Callback("the conversion webhook of a.x and b.x", "ops", "s", 9443)
    ]


def test_flows_get_defaults_and_their_choices_ignore_case() -> None:
    full = FLOW | {"namespace": "Ops", "protocol": "UDP", "expect": "Blocked"}
    assert questions_of([FLOW, full], "f", "shop") == [
        Question("shop", "web", "api:80", "tcp", "open", "f: flow 1"),
        Question("Ops", "web", "api:80", "udp", "blocked", "f: flow 2"),
    ]


def test_the_number_of_flows_is_limited() -> None:
    assert len(questions_of((FLOW,) * MAX_FLOWS, "f", "shop")) == MAX_FLOWS
    with pytest.raises(UsageError, match="f: more than 2,000 flows"):
        questions_of([FLOW] * (MAX_FLOWS + 1), "f", "shop")


@pytest.mark.parametrize(
    ("flows", "message"),
    [
        ([], "f: expected a list of flows"),
        (FLOW, "f: expected a list of flows"),
        (["web"], "f: flow 1: expected a mapping"),
        ([FLOW | {"expcet": "open"}], "unknown field 'expcet'; did you mean 'expect'"),
        ([FLOW | {"x": 1}], "the fields are namespace, from, to, protocol and expect"),
        ([FLOW | {"to": ""}], "'to' is missing"),
        ([{"from": "a", "to": "b"}], "'expect' is missing"),
        ([FLOW | {"to": 0}], "to: expected a string, got 0"),
        ([FLOW | {"protocol": "ICMP"}], "protocol: expected tcp or udp or sctp, got 'ICMP'"),
    ],
)
def test_an_invalid_flow_is_rejected_with_its_place(flows: object, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        questions_of(flows, "f", "shop")


@pytest.mark.parametrize(
    ("expected", "before", "good"),
    [
        ("blocked", "open", "blocked"),
        ("", "partial", "partial"),
        ("", "", "open"),
        ("", "unknown", None),
    ],
)
def test_a_flow_is_ok_with_its_expected_or_earlier_verdict_and_never_if_unknown(
    expected: str, before: str, good: str | None
) -> None:
    verdicts: list[Any] = ["open", "partial", "blocked", "unknown"]
    for verdict in verdicts:
        result = FlowResult("shop", "a", "b", "tcp", expected, verdict, "", before=before)
        assert result.ok is (verdict == good)


def test_a_connection_lists_and_tests_its_ports_by_protocol() -> None:
    connection = Connection("a", "b", "open", tcp(80, 81) | ports("udp", 0, 53))
    assert connection.ports == {"tcp": [(80, 81)], "udp": [(1, 53)]}
    assert [connection.has_port(port) for port in (53, 80, 82)] == [False, True, False]
    assert connection.has_port(53, "udp")
    assert repr(connection) == "<a -> b: TCP 80-81, UDP 1-53, open>"
    closed = Connection("a", "b", "blocked", tcp(80), cause="why")
    assert repr(closed) == "<a -> b: TCP 80, blocked: why>"
    assert port_of(ports("sctp", 9, 9).first) == ("sctp", 9)
