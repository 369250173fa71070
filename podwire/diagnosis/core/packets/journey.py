"""Reduces the recorded steps of an exchange to the path of one request and its reply.

The nodes record every packet that belongs to a probe.  That is more than a reader needs: TCP
retransmits a lost SYN, and a bridge floods a frame to pods that then drop it (see
``flooding``).  ``journey_of`` removes such steps, and finds the step at which the probe was lost::

    recorded:  sent, route, drop, sent, route, drop     (a SYN and its retransmission)
    journey:   sent, route, drop                        (``end`` is the drop)
"""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.packets.flooding import without_copies
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import Header

# The name of a machine's own network namespace.
ROOT = "root"


class Journey(NamedTuple):
    """The steps of a probe without retransmissions and flooded copies.

    ``end`` is the drop or the last sighting of a packet that was lost, and None if none was.
    ``errors`` are the steps of ICMP errors.
    """

    steps: tuple[Step, ...]
    errors: tuple[Step, ...]
    end: Step | None

    def going(self, direction: str) -> list[Step]:
        """Return the steps of the "request" or of the "reply"."""
        return [step for step in self.steps if step["direction"] == direction]


def journey_of(exchange: Exchange) -> Journey:
    """Return the path of an exchange's packets, and where it ended if the exchange failed."""
    recorded = without_copies(exchange.steps)
    if not exchange.failed:
        for direction in ("request", "reply"):
            recorded = _without_lost_transmissions(recorded, direction)
    errors = _without_repetitions(_errors_among(recorded))
    steps = _without_repetitions([step for step in recorded if step["direction"] != "error"])
    if not exchange.failed or not steps:
        # A retransmission has made up for any drop.
        passed = tuple(step for step in steps if step["event"] != "drop")
        return Journey(passed, errors, end=None)
    for index, step in enumerate(steps):
        if step["event"] == "drop":
            return Journey(_until_drop(steps, index), errors, end=step)
    last = _last_sighting(steps)
    # The daemon that gets a tunnel's packet from a socket is not its addressee.
    if last["event"] == "deliver" and last["outer"] is None:
        return Journey(steps, errors, end=None)
    return Journey(steps, errors, end=last)


def _errors_among(steps: Sequence[Step]) -> list[Step]:
    """Return the steps of ICMP errors; those of redirects only if there is no other error."""
    errors = [step for step in steps if step["direction"] == "error"]
    return [step for step in errors if step["header"]["flags"] != "redirect"] or errors


def _until_drop(steps: tuple[Step, ...], drop_index: int) -> tuple[Step, ...]:
    """Return the steps up to a drop, and those of the reset with which a closed port responds."""
    kept = steps[: drop_index + 1]
    if steps[drop_index]["direction"] != "request":
        return kept
    reset = tuple(step for step in steps[drop_index:] if step["direction"] != "request")
    return kept + reset


def _last_sighting(steps: Sequence[Step]) -> Step:
    """Return the last step of the reply, or the last step of all if there was no reply."""
    for step in reversed(steps):
        if step["direction"] == "reply":
            return step
    return steps[-1]


def _without_repetitions(steps: Sequence[Step]) -> tuple[Step, ...]:
    """Omit the steps that retransmissions repeat, and the rules that lead to them."""
    seen: set[object] = set()
    kept: list[Step] = []
    rules: list[Step] = []
    for step in steps:
        if step["event"] in ("rule", "conntrack"):
            rules.append(step)
            continue
        identity = _identity(step)
        if identity not in seen:
            seen.add(identity)
            kept += [*rules, step]
        rules = []
    return tuple(kept)


def _identity(step: Step) -> object:
    """Return a value that is equal for a step and for its repetition by a retransmission."""
    detail: object = step["detail"]
    # An ARP entry changes its state, and a queue its delay, between transmissions.
    if step["event"] in ("neigh", "queue"):
        detail = bool(step["mac"])
    tunnel_ends = None
    if outer := step["outer"]:
        tunnel_ends = outer["src"], outer["dst"]
    header = tuple(step["header"].values())
    return place_of(step), step["event"], step["device"], detail, header, tunnel_ends


def _without_lost_transmissions(steps: Sequence[Step], direction: str) -> list[Step]:
    """Omit the transmissions in a direction that were dropped before another one was sent.

    A retransmission can take another path, or get another endpoint or port from NAT.
    """
    start = 0
    was_dropped = False
    for index, step in enumerate(steps):
        if step["direction"] != direction:
            continue
        is_in_tunnel = step["outer"] is not None
        if step["event"] == "deliver" and not is_in_tunnel:
            earlier = [each for each in steps[:start] if each["direction"] != direction]
            return [*earlier, *steps[start:]]
        if step["event"] == "drop":
            was_dropped = True
        elif step["event"] == "sent" and was_dropped and not is_in_tunnel:
            start, was_dropped = index, False
    return list(steps)


def relays_of(steps: Sequence[Step], routers: Container[str]) -> list[str]:
    """Return the nodes that take one packet out of a tunnel and pass it on in another, in order."""
    visits = [list(visit) for _, visit in groupby(steps, lambda step: step["node"])]
    relays = []
    for visit in visits[1:-1]:
        arrival, departure = visit[0], visit[-1]
        if arrival["node"] in routers or not (arrival["outer"] and departure["outer"]):
            continue
        # A node that translates the address is a Service's proxy, not a relay.
        if not any(step["event"] == "dnat" for step in visit):
            relays.append(arrival["node"])
    return relays


def place_of(step: Step) -> tuple[str, str]:
    """Return the machine and the network namespace of a step."""
    return step["node"], step["netns"]


def outermost_header(step: Step) -> Header:
    """Return the header by which a packet is routed: the tunnel's, while it is in one."""
    return step["outer"] or step["header"]


def with_port(address: str, port: int) -> str:
    """Return ``address:port``, or only the address for a protocol without ports."""
    return join_host_port(address, port) if port else address


def source_of(header: Header) -> str:
    """Return the source of a packet, with its port."""
    return with_port(header["src"], header["sport"])


def destination_of(header: Header) -> str:
    """Return the destination of a packet, with its port."""
    return with_port(header["dst"], header["dport"])
