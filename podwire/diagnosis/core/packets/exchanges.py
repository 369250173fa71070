"""Turns what the nodes report about a probe into an ``Exchange``.

The client's node reports the outcome that a program would see, and all nodes report the steps of
the packets.  The steps refine the outcome.  For example, a UDP datagram without a response counts
as delivered if it reached a socket, and as a timeout if it did not.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, cast

from podwire.diagnosis.core.model.attempt import Exchange
from podwire.diagnosis.core.packets.flooding import without_copies
from podwire.diagnosis.core.packets.journey import place_of

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.diagnosis.core.model.attempt import Protocol, Purpose, Result
    from podwire.emulator.host.control.node_messages import (
        PlannedProbe,
        ProbeOutcome,
        RequestOutcome,
        Step,
    )


class Probed(NamedTuple):
    """A probe and its result."""

    probe: PlannedProbe
    exchange: Exchange
    # Whether the client got any response, which may be an ICMP error or a RST.
    answered: bool
    # Of an HTTP request: the steps that opened its connection.
    handshake: Sequence[Step] = ()

    @property
    def has_ended(self) -> bool:
        """Whether the probe or its reply is known to be lost, and not just late."""
        return is_dropped(self.exchange.steps)


def leading_to(endpoint: str, probes: Sequence[Probed]) -> list[Probed]:
    """Return the probes with the connections to an endpoint first, so that a path ends there."""

    def rank(probe: Probed) -> tuple[bool, bool]:
        is_shown = probe.exchange.purpose == "connect" and probe.exchange.endpoint == endpoint
        is_lookup = probe.exchange.purpose == "lookup"
        return not is_lookup, not (is_lookup or is_shown)

    return sorted(probes, key=rank)


def is_dropped(steps: Sequence[Step]) -> bool:
    """Return whether a probe or its reply was dropped."""
    return any(map(_is_loss, without_copies(steps)))


def _is_loss(step: Step) -> bool:
    """Return whether a step drops the packet itself, and not a copy of a flooded frame."""
    return step["event"] == "drop" and step["reason"] != "not_for_us"


def _is_delivery(step: Step) -> bool:
    """Return whether the packet reaches its own socket in a step, and not that of a tunnel."""
    return step["event"] == "deliver" and step["outer"] is None


def arrival(steps: Sequence[Step], direction: str = "request") -> Step | None:
    """Return the step in which the probe, or its reply, reached a socket; None if it did not."""
    for step in steps:
        if _is_delivery(step) and step["direction"] == direction:
            return step
    return None


def with_directions(steps: Sequence[Step], routers: Container[str]) -> list[Step]:
    """Return the steps, with the direction corrected for routers that saw only the reply.

    A machine takes the first packet that it sees for the request.  That is wrong on a router if
    the request went through another one.
    """
    clients = set()
    for step in steps:
        if step["direction"] == "request" and step["node"] not in routers:
            clients.add((step["header"]["src"], step["header"]["sport"]))
    corrected: list[Step] = []
    for step in steps:
        header = step["header"]
        is_guessed = step["node"] in routers and step["direction"] == "request"
        is_to_client = (header["dst"], header["dport"]) in clients
        if is_guessed and is_to_client and header["protocol"] != "icmp":
            corrected.append({**step, "direction": "reply"})
        else:
            corrected.append(step)
    return corrected


def _endpoint(probe: PlannedProbe, steps: Sequence[Step]) -> tuple[str, int]:
    """Return the address and port that a probe had after all translation."""
    address, port = probe["dst"], probe["port"]
    for step in steps:
        if step["direction"] != "request":
            break
        if step["header"]["protocol"] == probe["kind"]:
            address = step["header"]["dst"]
            if probe["port"]:
                port = step["header"]["dport"]
    return address, port


def probed(
    purpose: Purpose, probe: PlannedProbe, outcome: ProbeOutcome, steps: Sequence[Step]
) -> Probed:
    """Combine the outcome and the steps of one probe."""
    result, text = result_of(outcome), outcome["text"]
    if result == "no-reply" and (failure := _why_silence_is_failure(probe, steps)):
        result, text = "timeout", failure
    endpoint, endpoint_port = _endpoint(probe, steps)
    exchange = Exchange(
        purpose=purpose,
        protocol=cast("Protocol", probe["kind"]),
        address=probe["dst"],
        port=probe["port"],
        result=result,
        text=text,
        steps=tuple(steps),
        endpoint=endpoint,
        endpoint_port=endpoint_port,
        round_trip_s=outcome["round_trip_s"],
    )
    return Probed(probe, exchange, answered=outcome["answered"])


def _why_silence_is_failure(probe: PlannedProbe, steps: Sequence[Step]) -> str:
    """Return why a datagram without a response has failed; "" if the server just sent none."""
    is_dns_query = bool(probe["ident"])
    if is_dns_query:
        return "no response to the DNS query"
    if arrival(steps) is None:
        return "the datagram did not arrive"
    if any(step["direction"] == "reply" for step in steps):
        return "the datagram arrived, but its reply was lost"
    return ""


def interrupted(probe: PlannedProbe, steps: Sequence[Step]) -> Probed | None:
    """Describe a full-size probe whose connection was reset by a machine on its path.

    Returns None if the client or the server closed the connection, which is no network fault.
    """
    if not steps:
        return None
    ends = {place_of(steps[0])}
    if delivery := arrival(steps):
        ends.add(place_of(delivery))
    for index, step in enumerate(steps):
        if step["reason"] == "no_socket" and place_of(step) not in ends:
            outcome = failed_outcome(f"{step['node']} reset the connection", answered=True)
            return probed("full-size", probe, outcome, steps[: index + 1])
    return None


def failed_outcome(text: str, *, answered: bool) -> ProbeOutcome:
    """Return the outcome of a probe whose failure only its steps show."""
    return {"ok": False, "text": text, "answered": answered, "round_trip_s": None, "failure": ""}


def result_of(outcome: ProbeOutcome) -> Result:
    """Classify the outcome of a probe."""
    if outcome["ok"]:
        return "ok" if outcome["answered"] else "no-reply"
    failure = outcome["failure"]
    if outcome["answered"]:
        return "refused" if failure == "refused" else "unreachable"
    return "not-sent" if failure == "not-sent" else "timeout"


def requested(
    probe: PlannedProbe, outcome: RequestOutcome, handshake: Sequence[Step], later: Sequence[Step]
) -> Probed:
    """Describe an HTTP request, given the steps of its ``handshake`` and of all ``later`` packets.

    The exchange has steps only if a lost packet made the request fail.  A request whose packets
    were not recorded counts as connected.
    """
    is_connected = not handshake or arrival(handshake, "reply") is not None
    has_response = outcome["result"] == "ok" or outcome["status"] or outcome["tls_reason"]
    lost_steps: Sequence[Step] = ()
    if not has_response:
        lost_steps = _undelivered(without_copies(later)) if is_connected else handshake
    endpoint, endpoint_port = _endpoint(probe, handshake)
    exchange = Exchange(
        purpose="request" if is_connected else "connect",
        protocol="tcp",
        address=probe["dst"],
        port=probe["port"],
        result=cast("Result", outcome["result"]),
        text=outcome["text"],
        steps=tuple(lost_steps),
        endpoint=endpoint,
        endpoint_port=endpoint_port,
        http_status=outcome["status"],
        tls_reason=outcome["tls_reason"],
        verify_message=outcome["verify_message"],
        location=outcome["location"],
        body=outcome["body"],
        certificate_names=tuple(outcome["certificate_names"]),
    )
    return Probed(probe, exchange, answered=outcome["result"] != "timeout", handshake=handshake)


def _undelivered(steps: Sequence[Step]) -> list[Step]:
    """Return the steps of the first segment of which no transmission arrived, and ICMP errors."""
    delivered = {_segment(step) for step in steps if _is_delivery(step)}
    for step in steps:
        if _is_loss(step) and step["direction"] != "error" and _segment(step) not in delivered:
            return [e for e in steps if _segment(e) == _segment(step) or e["direction"] == "error"]
    return []


def _segment(step: Step) -> tuple[str, int]:
    """Identify a TCP segment by its direction and length, as steps have no sequence numbers."""
    return step["direction"], step["header"]["length"]
