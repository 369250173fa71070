"""Recognizes a connection that fails because a pod's own address has left the pod network.

The steps show the fact, on every network.  What has decided against masquerading is either in a
kernel, where the explainers find it, or a setting, which the pod network names in a ``Reason``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.packets.journey import ROOT, journey_of
from podwire.emulator.net.addr import ip_version, parse_address

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.packets.journey import Journey
    from podwire.emulator.host.control.node_messages import Step


class Unmasqueraded(NamedTuple):
    """A request from the address ``pod`` on ``node`` to ``server``.

    ``unrouted`` is the machine that has no route for the reply.
    """

    pod: str
    node: str
    server: str
    unrouted: str

    @property
    def clause(self) -> str:
        """The fact, for a cause."""
        return (
            f"{self.unrouted} has no route back to the pod's address {self.pod}, "
            "which leaves the pod network without being masqueraded"
        )


def unmasqueraded_in(attempt: Attempt, evidence: Evidence) -> Unmasqueraded | None:
    """Return the first connection of an attempt that fails in this way, or None."""
    found = (unmasqueraded(exchange, evidence) for exchange in attempt.made_for("connect"))
    return next(filter(None, found), None)


def unmasqueraded(exchange: Exchange, evidence: Evidence) -> Unmasqueraded | None:
    """Return the ends of an exchange if it fails in this way, or None."""
    journey = journey_of(exchange)
    end, requests = journey.end, journey.going("request")
    if end is None or end["outer"] or not requests or requests[0]["netns"] == ROOT:
        return None
    first, last = requests[0], requests[-1]["header"]
    pod, server = first["header"]["src"], last["dst"]
    if last["src"] != pod or pod not in evidence.pods_by_address:
        return None
    if end["direction"] == "reply":
        unrouted = end["node"] if _lacks_route(journey, end, evidence) else ""
    else:
        unrouted = _boundary_server(end, evidence) if end["node"] == first["node"] else ""
    return Unmasqueraded(pod, first["node"], server, unrouted) if unrouted else None


def _lacks_route(journey: Journey, end: Step, evidence: Evidence) -> bool:
    """Return whether a reply from outside the pod network has ended there for lack of a route."""
    replies, topology = journey.going("reply"), evidence.topology
    if any(step["node"] == node.name for node in topology.of_kind("node") for step in replies):
        return False
    # Without routers, the gateway discards IPv4 packets for pods, and sends IPv6 packets back.
    if end["event"] != "transmit" and end["reason"] != "ttl_expired":
        return end["reason"] == "no_route"
    routes = [step["route"] for step in replies if step["route"] and step["node"] == end["node"]]
    machine = topology.by_name.get(end["node"])
    if topology.is_routed or machine is None or not routes or not routes[-1]["via"]:
        return False
    return parse_address(routes[-1]["via"]) in (*machine.gateways, machine.gateway6)


def _boundary_server(end: Step, evidence: Evidence) -> str:
    """Name the server in a node's boundary stack to which a request was sent, or return "".

    That stack records no steps, and has routes to pods only for IPv6.
    """
    address, port = end["header"]["dst"], end["header"]["dport"]
    ip, topology = parse_address(address), evidence.topology
    node = evidence.nodes.get(end["node"])
    if end["event"] != "transmit" or end["netns"] != ROOT or node is None or ip_version(ip) == 6:
        return ""
    owner, sender = topology.by_address.get(ip), topology.by_name.get(end["node"])
    if owner is not None and owner.kind == "server":
        return f"{owner.name} ({address})"
    is_own_gateway = sender is not None and ip in sender.gateways and not topology.is_routed
    if is_own_gateway or (owner is not None and owner.kind == "gateway"):
        return f"the {'name server' if port == 53 else 'gateway'} {address}"
    # With routers, a server on another node is reached through that node's own kernel.
    for server in () if topology.is_routed else node["servers"]:
        if (server["address"], server["port"]) == (address, port):
            return f"the relay to {server['name']} ({address})"
    return ""
