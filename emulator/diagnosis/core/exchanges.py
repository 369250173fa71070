"""Turns the outcomes and the steps of probes into ``Exchange``s."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, cast

from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.attempt import Exchange

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.emulator.diagnosis.core.attempt import Protocol, Purpose, Result
    from podwire.emulator.host.control.node_messages import (
        PlannedProbe,
        ProbeOutcome,
        RequestOutcome,
        Step,
    )


class Probed(NamedTuple):
    """A probe and what became of it."""

    probe: PlannedProbe
    exchange: Exchange
    # An ICMP error or a RST counts, too.
    answered: bool
    # Of an HTTP request: the steps that opened its connection.
    handshake: Sequence[Step] = ()

    @property
    def has_ended(self) -> bool:
        """Whether the probe or its reply is known to be lost, and not just late."""
        return is_dropped(self.exchange.steps)


def is_dropped(steps: Sequence[Step]) -> bool:
    """Whether the probe or its reply was dropped; a flooded frame's other copies do not count."""
    return any(step["event"] == "drop" and step["reason"] != "not_for_us" for step in steps)


def arrival(steps: Sequence[Step], direction: str = "request") -> Step | None:
    """Return the step in which the probe, or its reply, reached a socket."""
    for step in steps:
        is_tunnelled = step["outer"] is not None
        if step["event"] == "deliver" and step["direction"] == direction and not is_tunnelled:
            return step
    return None


def with_directions(steps: Sequence[Step], routers: Container[str]) -> list[Step]:
    """Correct the steps of routers that saw only the reply, because the request went elsewhere."""
    clients = {
        (step["header"]["src"], step["header"]["sport"])
        for step in steps
        if step["direction"] == "request" and step["node"] not in routers
    }

    def is_reply(step: Step) -> bool:
        header = step["header"]
        is_guessed = step["node"] in routers and step["direction"] == "request"
        is_to_client = (header["dst"], header["dport"]) in clients
        return is_guessed and is_to_client and header["protocol"] != "icmp"

    return [{**step, "direction": "reply"} if is_reply(step) else step for step in steps]


def _endpoint(probe: PlannedProbe, steps: Sequence[Step]) -> tuple[str, int]:
    """Return the address and port that a probe had after all translation."""
    endpoint = probe["dst"], probe["port"]
    for step in steps:
        if step["direction"] != "request":
            break
        if step["header"]["protocol"] == probe["kind"]:
            endpoint = step["header"]["dst"], step["header"]["dport"] if probe["port"] else 0
    return endpoint


def probed(
    purpose: Purpose, probe: PlannedProbe, outcome: ProbeOutcome, steps: Sequence[Step]
) -> Probed:
    """Describe one probe."""
    result, text = result_of(outcome), outcome["text"]
    if result == "no-reply" and probe["ident"]:  # marks a DNS query
        result, text = "timeout", "no response to the DNS query"
    elif result == "no-reply" and arrival(steps) is None:
        result, text = "timeout", "the datagram did not arrive"
    elif result == "no-reply" and any(step["direction"] == "reply" for step in steps):
        result, text = "timeout", "the datagram arrived, but its reply was lost"
    exchange = Exchange(
        purpose,
        cast("Protocol", probe["kind"]),
        probe["dst"],
        probe["port"],
        result,
        text,
        tuple(steps),
        *_endpoint(probe, steps),
        round_trip_s=outcome.get("round_trip_s"),
    )
    return Probed(probe, exchange, outcome["answered"])


def interrupted(probe: PlannedProbe, steps: Sequence[Step]) -> Probed | None:
    """Describe a full-size probe whose connection ended; None if one of its ends closed it."""
    ends = {(each["node"], each["netns"]) for each in (*steps[:1], arrival(steps)) if each}
    for index, step in enumerate(steps, 1):
        if step["reason"] == "no_socket" and (step["node"], step["netns"]) not in ends:
            text = f"{step['node']} reset the connection"
            outcome: ProbeOutcome = {"ok": False, "text": text, "answered": True, "failure": ""}
            return probed("full-size", probe, outcome, steps[:index])
    return None


def result_of(outcome: ProbeOutcome) -> Result:
    """Classify the outcome of a probe."""
    if outcome["ok"]:
        return "ok" if outcome["answered"] else "no-reply"
    failure = earlier_releases.probe_failure(outcome)
    if outcome["answered"]:
        return "refused" if failure == "refused" else "unreachable"
    return "not-sent" if failure == "not-sent" else "timeout"


def requested(
    probe: PlannedProbe, outcome: RequestOutcome, handshake: Sequence[Step], later: Sequence[Step]
) -> Probed:
    """Describe an HTTP request; its exchange has steps only if a lost packet made it fail."""
    tls_reason, verify_message = earlier_releases.tls_failure(outcome)
    # A node of an earlier release does not let the connection be recorded.
    is_open = not handshake or arrival(handshake, "reply") is not None
    is_silent = outcome["result"] != "ok" and not outcome["status"] and not tls_reason
    lost = _undelivered(later) if is_open else handshake
    exchange = Exchange(
        "request" if is_open else "connect",
        "tcp",
        probe["dst"],
        probe["port"],
        cast("Result", outcome["result"]),
        outcome["text"],
        tuple(lost) if is_silent else (),
        *_endpoint(probe, handshake),
        http_status=outcome["status"],
        tls_reason=tls_reason,
        verify_message=verify_message,
    )
    return Probed(probe, exchange, outcome["result"] != "timeout", handshake=handshake)


def _undelivered(steps: Sequence[Step]) -> list[Step]:
    """Return the steps of a connection's first segment of which no transmission arrived."""

    def segment(step: Step) -> tuple[str, int]:
        return step["direction"], step["header"]["length"]

    arrived = {segment(each) for each in steps if each["event"] == "deliver" and not each["outer"]}
    for step in steps:
        if is_dropped([step]) and step["direction"] != "error" and segment(step) not in arrived:
            return [e for e in steps if segment(e) == segment(step) or e["direction"] == "error"]
    return []
