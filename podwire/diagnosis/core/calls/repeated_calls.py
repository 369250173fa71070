"""Turns a pod's recorded call into the ``Attempt`` of a trace, and finds why it fails today."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.diagnosis.core import causes
from podwire.diagnosis.core.calls.stale_addresses import with_stale_address
from podwire.diagnosis.core.changes.listing import with_changes
from podwire.diagnosis.core.dns.names import parse_name
from podwire.diagnosis.core.flows.outcomes import attempt_of
from podwire.diagnosis.core.model.attempt import (
    Attempt,
    Client,
    Destination,
    Exchange,
    Failure,
    Flow,
    Lookup,
)
from podwire.diagnosis.core.model.families import only, version_of
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.packets.journey import ROOT
from podwire.diagnosis.core.services.activity import is_loopback
from podwire.diagnosis.core.services.addresses import about_address, is_unused
from podwire.diagnosis.core.services.sockets import open_ports
from podwire.diagnosis.core.views.objects import (
    label,
    listed,
    machine_of,
    ports_of,
    protocol_of,
)
from podwire.diagnosis.core.views.resolvers import query_protocol, resolver_of
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.container_activity import FailedCall


def flow_of(call: FailedCall, pod: Object, evidence: Evidence) -> Flow | None:
    """Return the flow to a call's server or name server; None if it does not leave the pod."""
    address, port = call["address"], call["port"]
    if call["name"]:
        address, port = next(iter(_lookup(call, pod, evidence).servers), ""), DNS_PORT
    if not address or is_loopback(call):
        return None
    client = _client(pod, evidence).of_version(version_of(address))
    protocol = query_protocol(pod, evidence) if call["name"] else "tcp"
    flow = Flow(client.node, client.ip, address, port, protocol, full_size=False)
    return flow if client.ip else None


def flow_after_lookup(attempt: Attempt, evidence: Evidence) -> Flow | None:
    """Return the connection that a lost lookup was for, if its Service has only one port.

    What drops the query may drop that connection too, and a remedy must then admit both.
    """
    client = attempt.client
    if attempt.lookup is None or not attempt.exchanges:
        return None
    name = parse_name(attempt.lookup.name, client.namespace, evidence)
    service = name.find(evidence) if name else None
    if service is None or is_headless(service):
        return None
    addresses = only(items(service, "spec", "clusterIPs"), evidence.version)
    ports = ports_of(service)
    if not addresses or list(map(protocol_of, ports)) != ["tcp"]:
        return None
    return Flow(client.node, client.ip, addresses[0], ports[0]["port"], "tcp", full_size=False)


def attempt_for(
    call: FailedCall, pod: Object, flow: Flow, failure: Failure | None, evidence: Evidence
) -> Attempt | None:
    """Return a call as an attempt, given the walk of its flow; None if its path works now."""
    if failure and not pod["spec"].get("hostNetwork"):
        # If the node has the pod's address too, the walk has also started there.
        own = [each for each in failure.exchanges if each.steps and each.steps[0]["netns"] != ROOT]
        failure = failure._replace(exchanges=tuple(own) or failure.exchanges)
    if call["name"]:
        lost = failure.exchanges[:1] if failure else ()
        queries = tuple(replace(query, purpose="lookup") for query in lost)
        client = _client(pod, evidence).of_version(evidence.version)
        target = Destination(call["name"], call["name"], 0, "icmp")
        return Attempt(client, target, _lookup(call, pod, evidence), queries, is_observed=True)
    return failed_attempt(flow, failure, evidence)


def failed_attempt(flow: Flow, failure: Failure | None, evidence: Evidence) -> Attempt | None:
    """Return a flow as an attempt, given the failure of its walk; None if nothing is known."""
    if failure is None and is_unused(flow.address, evidence):
        # A walk ends without a result where it leaves the cluster.
        protocol, address = flow.protocol, flow.address
        silence = Exchange("connect", protocol, address, flow.port, "timeout", "no response")
        failure = Failure(flow, (silence,), share=1.0)
    if failure is None:
        return None
    return replace(attempt_of(failure, failure.exchanges[0], evidence), is_observed=True)


def _outside_cluster(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a failed connection to an address that nothing in the cluster has."""
    address = attempt.destination.host
    if attempt.lookup or not is_unused(address, evidence):
        return None
    cause = f"No pod, Service or machine of the cluster has the address {address}."
    remedy = "Use the name of a Service, or check the server outside the cluster."
    return about_address(FindingKind.UNUSED_ADDRESS, address, cause, remedy)


def _client(pod: Object, evidence: Evidence) -> Client:
    node = machine_of(pod["spec"]["nodeName"], evidence)
    return Client.of_pod(pod, node, ip="")._replace(label=label(pod))


def _lookup(call: FailedCall, pod: Object, evidence: Evidence) -> Lookup:
    lookup = Lookup(call["name"], "dns", error=call["error"])
    resolver = resolver_of(pod, evidence)
    if resolver is None:
        return lookup
    config = parse_resolv_conf(resolver["resolv_conf"])
    return replace(lookup, servers=tuple(config.nameservers), search=tuple(config.search))


def cause_of(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return why an attempt fails, with its changes; None if it works, or the cause is unknown."""
    answers = [review["answer"] for review in attempt.dns_reviews.values()]
    if answers and not attempt.exchanges and all(each and each["addresses"] for each in answers):
        return None
    cause = causes.explain(attempt, evidence)
    if cause is None or cause.depth is Depth.UNKNOWN:
        return _outside_cluster(attempt, evidence)
    return with_changes(with_stale_address(cause, attempt, evidence), attempt, evidence)


def cause_within_pod(call: FailedCall, pod: Object, evidence: Evidence) -> Finding | None:
    """Return why a call to a loopback address fails, which no walk can show."""
    address, port = call["address"], call["port"]
    if not is_loopback(call) or port in open_ports(pod["status"].get("podIP", ""), "tcp", evidence):
        return None
    cause = f"Nothing listens on TCP port {port} of {address}, which in a pod is that pod itself."
    remedy = "Start that server in the pod, or use the name of its Service"
    offering = [
        label(service)
        for service in evidence.all("Service")
        if any(each["port"] == port for each in ports_of(service))
    ]
    remedy += f"; these have that port: {listed(offering)}." if offering else "."
    about = Subject("Address", join_host_port(address, port))
    return Finding(FindingKind.NO_LISTENER, Depth.WORKLOAD, cause, remedy, about)
