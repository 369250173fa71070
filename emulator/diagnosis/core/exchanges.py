"""Turns the outcomes and the steps of probes into ``Exchange``s."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.attempt import Exchange

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.emulator.diagnosis.core.attempt import Protocol, Purpose, Result
    from podwire.emulator.host.control.node_messages import PlannedProbe, ProbeOutcome, Step

# A reply that is this much later than the fastest one answers a retransmission.
RETRANSMITTED_S: Final = 0.9


class Probed(NamedTuple):
    """A probe and what became of it."""

    probe: PlannedProbe
    exchange: Exchange
    # An ICMP error or a RST counts, too.
    answered: bool
    # Whether a packet was sent to a next hop that does not run, and so left no drop.
    is_stranded: bool = False

    @property
    def has_ended(self) -> bool:
        """Whether the probe or its reply is known to be lost, and not just late."""
        return self.is_stranded or is_dropped(self.exchange.steps)


class Summary(NamedTuple):
    """One probe for each endpoint, and how many were sent to the working ones and lost."""

    probes: list[Probed]
    sent: int
    lost: list[Probed]


def is_dropped(steps: Sequence[Step]) -> bool:
    """Whether the probe or its reply was dropped; a flooded frame's other copies do not count."""
    return any(step["event"] == "drop" and step["reason"] != "not_for_us" for step in steps)


def arrival(steps: Sequence[Step]) -> Step | None:
    """Return the step in which the probe reached a socket."""
    for step in steps:
        is_tunnelled = step["outer"] is not None
        if step["event"] == "deliver" and step["direction"] == "request" and not is_tunnelled:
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


def probed(
    purpose: Purpose, probe: PlannedProbe, outcome: ProbeOutcome, steps: Sequence[Step]
) -> Probed:
    """Describe one probe."""
    endpoint = probe["dst"], probe["port"]
    for step in steps:
        if step["direction"] != "request":
            break
        if step["header"]["protocol"] == probe["kind"]:
            endpoint = step["header"]["dst"], step["header"]["dport"] if probe["port"] else 0
    result, text = result_of(outcome), outcome["text"]
    if result == "no-reply" and purpose == "lookup":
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
        *endpoint,
        round_trip_s=outcome.get("round_trip_s"),
    )
    return Probed(probe, exchange, outcome["answered"])


def result_of(outcome: ProbeOutcome) -> Result:
    """Classify the outcome of a probe."""
    if outcome["ok"]:
        return "ok" if outcome["answered"] else "no-reply"
    failure = earlier_releases.probe_failure(outcome)
    if outcome["answered"]:
        return "refused" if failure == "refused" else "unreachable"
    return "not-sent" if failure == "not-sent" else "timeout"


def summarize(probes: Sequence[Probed]) -> Summary:
    """Reduce repeated probes; an endpoint works if it has answered, and has never refused."""
    by_endpoint: dict[tuple[str, str], list[Probed]] = {}
    for each in probes:
        by_endpoint.setdefault((each.exchange.address, each.exchange.endpoint), []).append(each)
    chosen: list[Probed] = []
    lost: list[Probed] = []
    sent = 0
    for (address, endpoint), group in by_endpoint.items():
        passed = [each for each in group if not each.exchange.failed]
        rejected = [each for each in group if each.exchange.failed and each.answered]
        if passed and not rejected:
            fastest = min(
                filter(None, (each.exchange.round_trip_s for each in passed)), default=0.0
            )
            late = [each for each in group if _is_lost(each, fastest)]
            first = next(each for each in passed if not _is_lost(each, fastest))
            # The first probe also waits for ARP.
            time = None if first.exchange.round_trip_s is None else fastest
            chosen.append(first._replace(exchange=replace(first.exchange, round_trip_s=time)))
            sent, lost = sent + len(group), lost + late
        elif not rejected and address == endpoint and _works(probes, address):
            # They were lost before another machine chose their endpoint.
            sent, lost = sent + len(group), lost + group
        else:
            chosen.append((rejected or group)[0])
    return Summary(chosen, sent, lost)


def _works(probes: Sequence[Probed], address: str) -> bool:
    return any(each.exchange.address == address and not each.exchange.failed for each in probes)


def _is_lost(probe: Probed, fastest_s: float) -> bool:
    exchange = probe.exchange
    is_late = (exchange.round_trip_s or 0.0) > fastest_s + RETRANSMITTED_S
    return (exchange.failed or is_late) and probe.has_ended
