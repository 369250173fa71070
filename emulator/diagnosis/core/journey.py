"""Reduces the steps of an exchange to the way of one request and its reply."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.emulator.diagnosis.core.attempt import Exchange
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import Header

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
        """Return the steps of the request or of the reply."""
        return [step for step in self.steps if step["direction"] == direction]


def journey_of(exchange: Exchange) -> Journey:
    """Return the way of an exchange's packets."""
    steps = _without_bystanders(exchange.steps)
    errors = _distinct([step for step in steps if step["direction"] == "error"])
    steps = _distinct([step for step in steps if step["direction"] != "error"])
    drop = next((step for step in steps if step["event"] == "drop"), None)
    if not exchange.failed or not steps:
        return Journey(tuple(s for s in steps if s["event"] != "drop"), tuple(errors), None)
    if drop is not None:
        # A closed port answers with a reset, whose steps follow the drop.
        answers = [s for s in steps[steps.index(drop) :] if s["direction"] != drop["direction"]]
        is_reset = drop["direction"] == "request"
        kept = steps[: steps.index(drop) + 1] + (answers if is_reset else [])
        return Journey(tuple(kept), tuple(errors), drop)
    last = next((step for step in reversed(steps) if step["direction"] == "reply"), steps[-1])
    return Journey(tuple(steps), tuple(errors), None if last["event"] == "deliver" else last)


def _distinct(steps: Sequence[Step]) -> list[Step]:
    """Omit the steps that retransmissions repeat, and the rules that lead to them."""
    seen: set[object] = set()
    kept: list[Step] = []
    rules: list[Step] = []
    for step in steps:
        if step["event"] in ("rule", "conntrack"):
            rules.append(step)
            continue
        header, outer = step["header"], step["outer"]
        # An ARP entry changes its state, and a queue its delay, between transmissions.
        what = bool(step["mac"]) if step["event"] in ("neigh", "queue") else step["detail"]
        ends = (*header.values(), outer and (outer["src"], outer["dst"]))
        key = (*place_of(step), step["event"], step["device"], what, ends)
        if key not in seen:
            seen.add(key)
            kept += [*rules, step]
        rules = []
    return kept


def _without_bystanders(steps: Sequence[Step]) -> list[Step]:
    """Omit the pods that only got a copy of a frame that a bridge flooded."""
    flooding = {s["node"] for s in steps if s["floods"]}
    bystanders = {
        place_of(step)
        for step in steps
        if step["reason"] == "not_for_us" and step["node"] in flooding and step["netns"] != ROOT
    }
    involved = {place_of(step) for step in steps if step["event"] in ("sent", "deliver")}
    return [step for step in steps if place_of(step) not in bystanders - involved]


def relays_of(steps: Sequence[Step], routers: Container[str]) -> list[str]:
    """Return the nodes that take one packet out of a tunnel and pass it on in another, in order."""
    visits = [(node, list(own)) for node, own in groupby(steps, lambda step: step["node"])]
    return [
        node
        for node, own in visits[1:-1]
        if node not in routers and own[0]["outer"] and own[-1]["outer"]
        if not any(step["event"] == "dnat" for step in own)
    ]


def place_of(step: Step) -> tuple[str, str]:
    """Return the machine and the network namespace of a step."""
    return step["node"], step["netns"]


def with_port(address: str, port: int) -> str:
    """Return ``address:port``, or only the address for a protocol without ports."""
    return join_host_port(address, port) if port else address


def source_of(header: Header) -> str:
    """Return the source of a packet, with its port."""
    return with_port(header["src"], header["sport"])


def destination_of(header: Header) -> str:
    """Return the destination of a packet, with its port."""
    return with_port(header["dst"], header["dport"])
