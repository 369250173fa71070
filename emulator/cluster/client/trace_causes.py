"""Explains why a probe of ``podwire trace`` got no reply, if its steps do not show the cause."""

from __future__ import annotations

import ipaddress
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.cluster.diagnosis.core.finding import Depth, Finding, Subject
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.net.faults import impairments, machine, machine_links

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Mapping, Sequence, Set

    from podwire.emulator.cluster.diagnosis.core.attempt import Attempt
    from podwire.emulator.cluster.diagnosis.core.evidence import Evidence
    from podwire.emulator.net.faults import Fault
    from podwire.emulator.net.topology import Machine

# The end of the step of a packet that waits for a MAC address, now and in earlier releases.
_AWAITS_ARP: Final = ("waiting for an ARP reply", "asking by ARP")
NIC: Final = "eth0"
DEFAULT_ROUTE: Final = "0.0.0.0/0"
_SENDER_OF_RESET: Final = re.compile(r"IP (\d+(?:\.\d+){3})\.(\d+) > \S+ Flags \[R")
# A port may follow: 10.2.1.2.80.
_ADDRESS: Final = re.compile(r"(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?!\d)")


def silent_machine(steps: Sequence[Mapping[str, Any]], silent: Mapping[str, str]) -> str:
    """The reason why the node that the probe was last sent to is silent, or "".

    ``silent`` has such reasons by the nodes' addresses.
    """
    last = " ".join(f"{step['detail']} {step['packet']}" for step in steps[-2:])
    words = {word.rstrip(":") for word in last.split()}
    # A port may follow an address: 172.17.4.202.8472.
    words |= {".".join(word.split(".")[:4]) for word in words}
    return next((reason for ip, reason in silent.items() if reason and ip in words), "")


def cut_link(
    steps: Sequence[Mapping[str, Any]], owners: Mapping[str, str], faults: Iterable[Fault]
) -> str:
    """The cut link on which a node's last ARP request is lost, or "".

    ARP requests are separate packets, so they are not among the probe's steps.  ``owners`` has
    the nodes of addresses.
    """
    if not steps or not steps[-1]["detail"].endswith(_AWAITS_ARP):
        return ""
    node, owner = steps[-1]["node"], owners.get(steps[-1]["detail"].partition(" ")[0])
    if not owner:
        return ""
    links, near, far = machine_links(faults), machine(node), machine(owner)
    found = (*impairments(links, near, far), *impairments(links, far, near))
    return max(found, key=lambda each: each.loss).reason if found else ""


def outside_the_cluster(source: Machine | None, target: str, ranges: Mapping[str, Any]) -> str:
    """Explain that a client cannot reach a pod's address or a ClusterIP; "" for other probes."""
    if source is not None and source.kind == "client":
        for key, what in (("pod_cidr", "pods"), ("service_cidr", "ClusterIPs")):
            if ranges.get(key) and parse_ip(target) in Prefix.parse(ranges[key]):
                return (
                    f"{source.name} is outside the cluster, where {what} ({ranges[key]}) are not "
                    "routed; use a Service of type NodePort or LoadBalancer"
                )
    return ""


def interface_down(
    spaces: Mapping[str, Sequence[Mapping[str, Any]]],
    addresses: Set[str],
    pods: Mapping[str, str],
) -> str:
    """Name an eth0 that is down in a pod or on a machine with one of the addresses, or return "".

    ``spaces`` has each machine's network namespaces, the root first, and ``pods`` the names of pods
    by namespace.
    """
    used = {
        node: [space for space in part if not addresses.isdisjoint(space["addresses"])]
        for node, part in spaces.items()
    }
    for node, part in used.items():
        root = spaces[node][0]
        # Traffic within one machine does not use its eth0.
        is_local = addresses <= {ip for space in part for ip in space["addresses"]}
        for space in (*part, root) if part else ():
            if NIC in space.get("down", ()) and not (space is root and is_local):
                pod = pods.get(space["name"], space["name"])
                return f"{NIC} is down " + (f"on {node}" if space is root else f"in pod {pod}")
    return ""


def missing_route(
    routes: Mapping[str, Mapping[str, Sequence[str]]],
    owners: Mapping[str, str],
    clients: Container[str] = (),
) -> str:
    """The route to one of the probe's addresses that a node on its way lacks, or "".

    ``routes`` has for each node what its control method ``routes_to`` returns, ``owners`` the node
    that has an address, itself or in a pod.  ``clients`` need no routes to pods.
    """
    for address, owner in owners.items():
        # Calico's owner has a route for the pod alone, and one for the block that others know.
        known = [dst for dst in routes.get(owner, {}).get(address, ()) if dst != DEFAULT_ROUTE]
        wanted = next((dst for dst in known if not dst.endswith("/32")), (*known, "")[0])
        for node, found in routes.items():
            if (
                node != owner
                and node not in clients
                and wanted
                and set(found.get(address, ())) <= {DEFAULT_ROUTE}
            ):
                return f"{node} has no route to {wanted}, the subnet of {address} on {owner}"
    return ""


def refusing(steps: Iterable[Mapping[str, Any]], pods: Mapping[str, str]) -> str:
    """The endpoint that refused the connection because nothing listens there, or "".

    ``pods`` has their names by those of their network namespaces.
    """
    for step in steps:
        sender = _SENDER_OF_RESET.search(step["packet"])
        if sender is not None:
            pod = pods.get(step["netns"])
            place = f"pod {pod}" if pod else step["node"]
            return f"nothing listens on port {sender[2]} of {place} ({sender[1]})"
    return ""


def nobodys(ip: str, pod_range: str, service_range: str, taken: Container[str]) -> str:
    """Why an address that is not among those that are ``taken`` does not answer, or ""."""
    if ip in taken:
        return ""
    address = ipaddress.ip_address(ip)
    for kind, text in (("Service", service_range), ("pod", pod_range)):
        if text and address in ipaddress.ip_network(text):
            return f"no {kind} has the address {ip}, which is in the {kind} range ({text})"
    return (
        f"{ip} is an Internet address, and the cluster has no Internet access"
        if address.is_global
        else ""
    )


def addresses_of(steps: Iterable[Mapping[str, Any]]) -> set[str]:
    """Every address that the packets of these steps had."""
    return {ip for step in steps for ip in _ADDRESS.findall(step["packet"])}


def service_cause(
    services: Iterable[Mapping[str, Any]],
    slices: Iterable[Mapping[str, Any]],
    ip: str,
    port: int,
    udp: bool,
) -> str:
    """What a Service with this cluster IP lacks to answer a probe, or ""; port 0 means a ping.

    ``slices`` are the EndpointSlices of all Services.
    """
    for service in services:
        spec, meta = service["spec"], service["metadata"]
        if ip not in (spec.get("clusterIP"), *(spec.get("clusterIPs") or ())):
            continue
        name = f"Service {meta['namespace']}/{meta['name']}"
        ports = [(each["port"], each.get("protocol", "TCP")) for each in spec.get("ports") or ()]
        shown = ", ".join(f"{number}/{protocol}" for number, protocol in ports) or "none"
        if not port:
            return f"{ip} belongs to {name}, which does not reply to pings; its ports: {shown}"
        if (port, "UDP" if udp else "TCP") not in ports:
            return f"{name} has no port {port}/{'UDP' if udp else 'TCP'}; its ports: {shown}"
        if not _has_endpoints(meta, slices):
            selector = ",".join(f"{k}={v}" for k, v in (spec.get("selector") or {}).items())
            why = f"no pod with {selector} is ready" if selector else "it has no selector"
            return f"{name} has no endpoints: {why}"
    return ""


def _has_endpoints(service: Mapping[str, Any], slices: Iterable[Mapping[str, Any]]) -> bool:
    """Whether the Service with this metadata has an endpoint that gets connections.

    Endpoints that are going away but still serve get them if there are no others.
    """
    for piece in slices:
        meta = piece["metadata"]
        if meta["namespace"] != service["namespace"]:
            continue
        if (meta.get("labels") or {}).get("kubernetes.io/service-name") != service["name"]:
            continue
        for endpoint in piece.get("endpoints") or ():
            conditions = endpoint.get("conditions") or {}
            if conditions.get("ready", True) or conditions.get("serving"):
                return True
    return False


def explain(
    attempt: Attempt, evidence: Evidence, pods: Mapping[str, str], faults: Iterable[Fault]
) -> Finding | None:
    """Return the cause of a failed connection, or None."""
    failed = next((e for e in attempt.exchanges if e.failed and e.purpose == "connect"), None)
    if failed is None:
        return None
    machines, steps, ip = evidence.topology.by_name, failed.steps, failed.address
    silent = {format_ip(machines[n].ip): why for n, why in evidence.silent.items() if n in machines}
    owners = {address: owner.node for address, owner in evidence.owners.items()}
    ranges = {"pod_cidr": evidence.pod_cidr, "service_cidr": evidence.service_cidr}
    services, slices = evidence.all("Service"), evidence.all("EndpointSlice")
    taken = {*owners, *(each["spec"].get("clusterIP") for each in services)}
    cause = (
        silent_machine(steps, silent)
        or cut_link(steps, owners, faults)
        or outside_the_cluster(machines.get(attempt.client.node), ip, ranges)
        or service_cause(services, slices, ip, failed.port, failed.protocol == "udp")
        or refusing(steps, pods)
        or nobodys(ip, evidence.pod_cidr, evidence.service_cidr, taken)
    )
    return Finding("probe", Depth.SERVICE, cause, "", Subject("Address", ip)) if cause else None
