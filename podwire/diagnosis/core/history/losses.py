"""Reads the outages of real clients from the nodes' logs of dropped packets.

Drops count as separate outages only if a connection succeeded between them.  Those of traces and of
lessons' checks do not count.  A node keeps 16 outages of each of 256 conversations, and forgets
them when it crashes.
"""

from __future__ import annotations

import re
from operator import itemgetter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.history.periods import MAX_AGE_S, Period, merged
from podwire.diagnosis.core.model.attempt import Flow
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.packets.journey import with_port
from podwire.diagnosis.core.policies.drops import dropping_direction
from podwire.diagnosis.core.services.addresses import node_at, services_at
from podwire.diagnosis.core.services.sockets import is_closed
from podwire.diagnosis.core.views.objects import endpoints_of, label, ports_of, protocol_of
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.client.meta import is_deleting

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.attempt import Protocol
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import DroppedFlow, NodeHistory

# A loss is worth a note, or a check whether it would happen again, for this long.
RECENT_S: Final = 120.0
# The flows of real clients that ``diagnose`` follows in addition to its own.
MAX_FLOWS: Final = 64
# Machines are read at slightly different moments.
PROBE_MARGIN_S: Final = 0.1
# A probe that waits for an ARP reply is dropped only after this time.
NEIGHBOR_TIMEOUT_S: Final = 3.5
# Path MTU discovery and traceroute cause these on purpose.
_EXPECTED_REASONS: Final = ("too_big", "ttl_expired")
# Late segments of closed connections, and the first packets of a pod that Calico does not know yet.
_ROUTINE_RULE: Final = re.compile(r"\binvalid\b|unknown interface", re.IGNORECASE)
_NO_ENDPOINTS: Final = re.compile("has no (local )?endpoints|no-endpoint")


class Loss(NamedTuple):
    """One outage of a flow, as one machine has seen it."""

    node: str
    flow: DroppedFlow
    period: Period
    packets: int


def histories(evidence: Evidence) -> Iterator[tuple[str, NodeHistory]]:
    """Yield each machine that has reported its history, with that history."""
    for name, state in (evidence.origin or evidence).nodes.items():
        if history := state["history"]:
            yield name, history


def losses_of(evidence: Evidence) -> Sequence[Loss]:
    """Return the outages of all flows, oldest first, without those that probes have begun."""
    return (evidence.origin or evidence).derived(_losses)


def _losses(evidence: Evidence) -> list[Loss]:
    probed = []
    for _, history in histories(evidence):
        now = history["now"]
        probed += [Period(now - began, now - ended) for began, ended in history["probed"]]
    probed = merged(probed)
    losses = []
    for name, history in histories(evidence):
        for flow in history["drops"]:
            if flow["reason"] in _EXPECTED_REASONS or _ROUTINE_RULE.search(flow["detail"]):
                continue
            for outage in flow["outages"]:
                period = Period(history["now"] - outage["first"], history["now"] - outage["last"])
                if period.ended_s <= MAX_AGE_S and not _is_of_probes(flow, period, probed):
                    losses.append(Loss(name, flow, period, outage["packets"]))
    return sorted(losses, key=lambda loss: loss.period, reverse=True)


def _is_of_probes(flow: DroppedFlow, outage: Period, probed: Sequence[Period]) -> bool:
    """Return whether an outage both began and ended with a drop during probes."""
    late_s = NEIGHBOR_TIMEOUT_S if flow["reason"].startswith("neigh") else PROBE_MARGIN_S

    def is_during_probes(age_s: float) -> bool:
        return any(p.ended_s - late_s <= age_s <= p.began_s + PROBE_MARGIN_S for p in probed)

    return is_during_probes(outage.began_s) and is_during_probes(outage.ended_s)


def outages_of(losses: Iterable[Loss]) -> list[Period]:
    """Return the separate outages of one conversation, oldest first."""
    return merged(loss.period for loss in losses)


def by_conversation(losses: Iterable[Loss]) -> list[list[Loss]]:
    """Group losses by their client, and by the address and port to which it connects."""
    conversation_of = itemgetter("source", "protocol", "dialed", "dialed_port")
    return list(by_key((conversation_of(loss.flow), loss) for loss in losses).values())


def connections_of(loss: Loss, evidence: Evidence) -> str:
    """Return a phrase such as "from client to Service web (10.96.0.7:80)"."""
    flow = loss.flow
    client = _owner_name(flow["source"], evidence) or flow["source"]
    target = with_port(flow["dialed"], flow["dialed_port"])
    if owner := _owner_name(flow["dialed"], evidence):
        target = f"{owner} ({target})"
    return f"from {client} to {target}"


def _owner_name(address: str, evidence: Evidence) -> str:
    view = evidence.of_version(version_of(address))
    if pod := view.pods_by_address.get(address):
        return label(pod)
    if machine := node_at(address, view):
        return machine
    services = services_at(address, view)
    return f"Service {label(services[0])}" if services else ""


def why_dropped(loss: Loss, evidence: Evidence) -> str:
    """Return a clause with the reason that the dropping machine has recorded."""
    flow = loss.flow
    reason, detail = flow["reason"], flow["detail"].removesuffix(" (podwire heal)")
    if reason == "no_socket":
        server = _owner_name(flow["destination"], evidence) or flow["destination"]
        return f"nothing listened on port {flow['port']} of {server}"
    if _NO_ENDPOINTS.search(detail):
        return "the Service had no ready endpoints"
    if direction := dropping_direction(detail, evidence):
        return f"the {direction} rules of a network policy dropped them on {loss.node}"
    return f"{loss.node} dropped them ({quoted(detail or reason)})"


def flows_of_clients(evidence: Evidence) -> list[Flow]:
    """Return the flows that real clients have just lost, and that ought to work.

    Their servers must exist now: a client that has used a wrong port is no fault of the cluster.
    """
    flows: dict[Flow, None] = {}
    for loss in reversed(losses_of(evidence)):
        dropped = loss.flow
        if loss.period.ended_s > RECENT_S or dropped["protocol"] not in ("tcp", "udp"):
            continue
        view = evidence.of_version(version_of(dropped["source"]))
        owner = view.owners.get(dropped["source"])
        is_pod = dropped["source"] in view.pods_by_address
        if owner and is_pod and len(flows) < MAX_FLOWS and _is_served(dropped, view):
            target = dropped["dialed"], dropped["dialed_port"]
            protocol: Protocol = "tcp" if dropped["protocol"] == "tcp" else "udp"
            flows[Flow(owner.node, dropped["source"], *target, protocol)] = None
    return list(flows)


def _is_served(flow: DroppedFlow, evidence: Evidence) -> bool:
    """Return whether a flow goes to an open port of a pod, or to a Service with endpoints."""
    address, port, protocol = flow["dialed"], flow["dialed_port"], flow["protocol"]
    if pod := evidence.pods_by_address.get(address):
        is_open = address in evidence.owners and not is_closed(address, port, protocol, evidence)
        return is_open and not is_deleting(pod)
    for service in services_at(address, evidence):
        for service_port in ports_of(service):
            is_dialed = (protocol_of(service_port), service_port["port"]) == (protocol, port)
            if is_dialed and service["spec"].get("clusterIP") == address:
                return bool(endpoints_of(service, service_port, evidence))
    return False
