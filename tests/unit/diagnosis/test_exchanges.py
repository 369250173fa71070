"""The outcome of a probe and the steps of its packets together give its exchange."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.packets.exchanges import (
    Probed,
    arrival,
    interrupted,
    probed,
    requested,
    result_of,
    with_directions,
)
from tests.support.diagnosis.packets import (
    CLIENT,
    IN_CLIENT,
    NODE_0,
    NODE_1,
    REPLY,
    REPLY_TO_NODE_1,
    REQUEST,
    SERVICE_IP,
    SERVICE_TO_NODE_0,
    SYN_ACK,
    TO_NODE_0,
    TO_NODE_1,
    TO_WEB,
    VXLAN,
    WEB,
    WEB_IP,
    changed,
    drop,
    exchange,
    header,
    lost,
    step,
)

PROBE = {"kind": "tcp", "dst": SERVICE_IP, "port": 8080, "ident": 0}
SILENCE = {"ok": True, "answered": False, "text": "sent", "round_trip_s": None, "failure": ""}
SUCCESS = {"ok": True, "answered": True, "text": "connected", "round_trip_s": None, "failure": ""}
HANDSHAKE = [*REQUEST, *REPLY]
TIMEOUT = {
    "result": "timeout",
    "text": "no response",
    "status": 0,
    "tls_reason": "",
    "verify_message": "",
    "location": "",
    "body": "",
    "certificate_names": [],
}


@pytest.mark.parametrize(
    ("ok", "answered", "failure", "result", "has_failed"),
    [
        (True, True, "", "ok", False),
        (True, False, "", "no-reply", False),
        (False, True, "refused", "refused", True),
        (False, True, "", "unreachable", True),
        (False, False, "not-sent", "not-sent", True),
        (False, False, "", "timeout", True),
    ],
)
def test_each_outcome_has_its_result(ok, answered, failure, result, has_failed):
    assert result_of({"ok": ok, "answered": answered, "failure": failure}) == result
    assert exchange(result=result).failed == has_failed


def test_an_exchange_has_the_dialed_address_and_the_translated_one():
    steps = [*SERVICE_TO_NODE_0, *REQUEST[4:], *REPLY]
    expected = exchange(
        *steps, address=SERVICE_IP, port=8080, endpoint=WEB_IP, endpoint_port=80, round_trip_s=0.5
    )
    outcome = SUCCESS | {"round_trip_s": 0.5}
    assert probed("connect", PROBE, outcome, steps) == Probed(PROBE, expected, True)


@pytest.mark.parametrize(
    ("probe", "steps", "endpoint"),
    [
        (PROBE, [], (SERVICE_IP, 8080)),
        (PROBE, [step(NODE_0, "sent", header=header(protocol="icmp"))], (SERVICE_IP, 8080)),
        (PROBE, [*REPLY, *REQUEST], (SERVICE_IP, 8080)),
        (PROBE | {"port": 0}, REQUEST, (WEB_IP, 0)),
    ],
)
def test_only_the_request_itself_decides_the_endpoint(probe, steps, endpoint):
    found = probed("connect", probe, SUCCESS, steps).exchange
    assert (found.endpoint, found.endpoint_port) == endpoint


def test_the_receiver_is_the_endpoint_if_it_is_known():
    assert exchange().receiver == (WEB_IP, 80)
    assert exchange(endpoint="10.0.0.1", endpoint_port=81).receiver == ("10.0.0.1", 81)


@pytest.mark.parametrize(
    ("ident", "steps", "expected"),
    [
        (0, REQUEST, ("no-reply", "sent")),
        (7, REQUEST, ("timeout", "no response to the DNS query")),
        (0, TO_WEB, ("timeout", "the datagram did not arrive")),
        (0, REQUEST + REPLY_TO_NODE_1, ("timeout", "the datagram arrived, but its reply was lost")),
    ],
)
def test_silence_is_a_success_only_if_the_server_got_the_datagram_and_sent_nothing(
    ident, steps, expected
):
    found = probed("connect", PROBE | {"ident": ident}, SILENCE, steps).exchange
    assert (found.result, found.text) == expected


def test_a_packet_arrives_at_its_own_socket_and_not_at_that_of_a_tunnel():
    steps = [step(NODE_1, "deliver", outer=VXLAN), *HANDSHAKE]
    assert (arrival(steps), arrival(steps, "reply")) == (REQUEST[-1], REPLY[-1])
    assert arrival(REQUEST, "reply") is None


@pytest.mark.parametrize(
    ("last", "has_ended"),
    [(drop(WEB, "martian"), True), (drop(WEB, "not_for_us"), False), (step(WEB, "queue"), False)],
)
def test_a_probe_has_ended_after_any_drop_but_that_of_a_flooded_copy(last, has_ended):
    assert Probed(PROBE, lost(*TO_WEB, last), False).has_ended == has_ended


@pytest.mark.parametrize(
    ("other", "direction"),
    [
        (step(("r1", "root"), "receive", header=SYN_ACK), "reply"),
        (step(("r1", "root"), "receive"), "request"),
        (step(("r1", "root"), "receive", header=SYN_ACK | {"dport": 4001}), "request"),
        (step(("r1", "root"), "receive", header=SYN_ACK | {"protocol": "icmp"}), "request"),
        (step(("r1", "root"), "receive", header=SYN_ACK, direction="error"), "error"),
    ],
)
def test_a_packet_to_the_client_is_a_reply_whatever_a_router_guesses(other, direction):
    known = [REQUEST[0], REPLY[0], step(("r1", "root"), "route", header=SYN_ACK)]
    corrected = with_directions([*known, other], {"r1"})
    assert corrected[:2] == known[:2]
    assert corrected[3:] == [other | {"direction": direction}]


def test_the_direction_that_a_node_reports_is_kept():
    steps = [REQUEST[0], step(NODE_1, "receive", header=SYN_ACK)]
    assert with_directions(steps, {"r1"}) == steps


def test_a_reset_by_a_machine_on_the_path_fails_a_full_size_probe():
    reset = drop(NODE_1, "no_socket")
    found = interrupted(PROBE, [*TO_NODE_1, reset, *REPLY])
    assert found.answered
    assert (found.exchange.purpose, found.exchange.result) == ("full-size", "unreachable")
    assert found.exchange.text == "node-1 reset the connection"
    assert found.exchange.steps == (*TO_NODE_1, reset)


@pytest.mark.parametrize(
    "steps",
    [
        [],
        [*REQUEST, drop(WEB, "no_socket")],
        [IN_CLIENT[0], *REQUEST[4:], drop(CLIENT, "no_socket")],
        [*TO_NODE_1, drop(NODE_1, "martian")],
    ],
)
def test_a_connection_that_one_of_its_ends_closes_is_no_failure(steps):
    assert interrupted(PROBE, steps) is None


def segment(length, *steps, **fields):
    return changed([*steps], header=header(length=length), **fields)


LOST_SEGMENT = segment(1500, *TO_NODE_0, drop(NODE_0, "too_big"))


@pytest.mark.parametrize(
    "response",
    [
        {"result": "ok"},
        {"result": "http-error", "status": 503},
        {"result": "tls-error", "tls_reason": "BAD", "verify_message": "expired"},
    ],
)
def test_a_request_with_a_response_has_no_steps(response):
    outcome = TIMEOUT | {"text": "done"} | response
    expected = exchange(
        purpose="request",
        address=SERVICE_IP,
        port=8080,
        result=outcome["result"],
        text="done",
        endpoint=WEB_IP,
        endpoint_port=80,
        http_status=outcome["status"],
        tls_reason=outcome["tls_reason"],
        verify_message=outcome["verify_message"],
    )
    found = requested(PROBE, outcome, HANDSHAKE, LOST_SEGMENT)
    assert found == Probed(PROBE, expected, True, HANDSHAKE)


def test_a_request_whose_handshake_fails_is_a_failed_connection():
    found = requested(PROBE, TIMEOUT, REQUEST, LOST_SEGMENT)
    assert (found.exchange.purpose, found.exchange.steps) == ("connect", (*REQUEST,))
    assert not found.answered


@pytest.mark.parametrize("handshake", [HANDSHAKE, []])
def test_a_silent_request_has_the_first_segment_that_never_arrived_and_the_icmp_errors(handshake):
    error = segment(576, drop(NODE_0, "martian"), direction="error")
    later = [
        *error,
        *segment(100, *TO_NODE_0, drop(NODE_0, "link_broken"), *REQUEST),
        *segment(200, drop(WEB, "not_for_us")),
        *segment(1500, *REPLY, direction="reply"),
        *LOST_SEGMENT,
        *segment(300, drop(NODE_0, "martian")),
    ]
    found = requested(PROBE, TIMEOUT, handshake, later).exchange
    assert (found.purpose, found.steps) == ("request", (*error, *LOST_SEGMENT))


def test_a_request_to_a_server_that_hangs_has_no_steps():
    assert requested(PROBE, TIMEOUT, HANDSHAKE, REQUEST).exchange.steps == ()
