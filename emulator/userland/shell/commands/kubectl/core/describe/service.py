"""The descriptions of Services, Endpoints and EndpointSlices."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import (
    NONE,
    Lines,
    Related,
    describe_events,
    or_none,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

# More addresses are only counted.
MAX_ADDRESSES = 3
SERVICE_LABEL = "kubernetes.io/service-name"
_UNSET = "<unset>"


def describe_service(lines: Lines, service: Object, related: Related) -> None:
    """A Service with its endpoints, which are EndpointSlices or Endpoints."""
    spec, is_current = service["spec"], lines.release.is_current
    lines.heading(service)
    lines.field("Selector", format_labels(spec.get("selector")))
    lines.field("Type", spec.get("type"))
    if is_current:
        if spec.get("ipFamilyPolicy"):
            lines.field("IP Family Policy", spec["ipFamilyPolicy"])
        if spec.get("ipFamilies"):
            lines.field("IP Families", ",".join(spec["ipFamilies"]))
    lines.field("IP", spec.get("clusterIP") or "")
    if is_current and spec.get("clusterIPs"):
        lines.field("IPs", ",".join(spec["clusterIPs"]))
    if spec.get("externalIPs"):
        lines.field("External IPs", ",".join(spec["externalIPs"]))
    if spec.get("loadBalancerIP"):
        title = "Desired LoadBalancer IP" if is_current else "IP"
        lines.field(title, spec["loadBalancerIP"])
    if spec.get("externalName"):
        lines.field("External Name", spec["externalName"])
    if ingress := items(service, "status", "loadBalancer", "ingress"):
        texts = [str(each.get("ip") or each.get("hostname")) for each in ingress]
        lines.field("LoadBalancer Ingress", ", ".join(texts))
    for port in spec.get("ports") or ():
        _port(lines, port, related)
    lines.field("Session Affinity", spec.get("sessionAffinity"))
    if not lines.release.has_old_describe:
        if spec.get("externalTrafficPolicy"):
            lines.field("External Traffic Policy", spec["externalTrafficPolicy"])
        if is_current and spec.get("internalTrafficPolicy"):
            lines.field("Internal Traffic Policy", spec["internalTrafficPolicy"])
    if spec.get("loadBalancerSourceRanges"):
        lines.field("LoadBalancer Source Ranges", ",".join(spec["loadBalancerSourceRanges"]))
    describe_events(lines, related)


def _port(lines: Lines, port: Object, related: Related) -> None:
    name, protocol = port.get("name") or _UNSET, port.get("protocol") or "TCP"
    lines.add(f"Port:\t{name}\t{port['port']}/{protocol}")
    if not lines.release.has_old_describe:
        lines.field("TargetPort", f"{port.get('targetPort')}/{protocol}")
    if port.get("nodePort"):
        lines.add(f"NodePort:\t{name}\t{port['nodePort']}/{protocol}")
    text = ready_endpoints(related.endpoints, port.get("name") or "")
    # A current kubectl leaves the field blank if there are EndpointSlices without a ready address.
    may_be_blank = lines.release.is_current and related.endpoints
    lines.field("Endpoints", text if may_be_blank else or_none(text))


def ready_endpoints(endpoints: Iterable[Object], port_name: str) -> str:
    """Return the first addresses at a port of Endpoints or EndpointSlices, and count the rest."""
    found = list(_addresses(endpoints, port_name))
    text = ",".join(found[:MAX_ADDRESSES])
    if len(found) > MAX_ADDRESSES:
        text += f" + {len(found) - MAX_ADDRESSES} more..."
    return text


def _addresses(endpoints: Iterable[Object], name: str) -> Iterable[str]:
    """``address:port`` of all that are ready, at the port of that name."""
    for each in endpoints:
        if each.get("kind") == "Endpoints":
            for subset in each.get("subsets") or ():
                for port in subset.get("ports") or ():
                    if (port.get("name") or "") == name:
                        for address in subset.get("addresses") or ():
                            yield join_host_port(address["ip"], port["port"])
            continue
        for port in each.get("ports") or ():
            if (port.get("name") or "") == name:
                for endpoint in each.get("endpoints") or ():
                    if dig(endpoint, "conditions", "ready") is not False:
                        yield from (
                            join_host_port(ip, port["port"]) for ip in endpoint["addresses"]
                        )


def describe_endpoints(lines: Lines, endpoints: Object, related: Related) -> None:
    """Endpoints with their subsets."""
    lines.heading(endpoints)
    lines.add("Subsets:")
    for subset in endpoints.get("subsets") or ():
        for title, field in (
            ("Addresses", "addresses"),
            ("NotReadyAddresses", "notReadyAddresses"),
        ):
            ips = ",".join(each["ip"] for each in subset.get(field) or ())
            lines.field(title, or_none(ips), 1)
        if subset.get("ports"):
            lines.add("Ports:", 1)
            lines.add("Name\tPort\tProtocol", 2)
            lines.add("----\t----\t--------", 2)
            for port in subset["ports"]:
                name = port.get("name") or _UNSET
                lines.add(f"{name}\t{port['port']}\t{port.get('protocol')}", 2)
        lines.add("")
    describe_events(lines, related)


def describe_endpoint_slice(lines: Lines, endpoint_slice: Object, related: Related) -> None:
    """Describe an EndpointSlice with its ports and endpoints."""
    lines.heading(endpoint_slice)
    lines.field("AddressType", endpoint_slice["addressType"])
    if ports := items(endpoint_slice, "ports"):
        lines.add("Ports:")
        lines.columns("Name", "Port", "Protocol")
        for port in ports:
            name, number = port.get("name") or _UNSET, port.get("port", _UNSET)
            lines.add(f"{name}\t{number}\t{port.get('protocol')}", 1)
    else:
        lines.add(f"Ports: {_UNSET}")
    endpoints = items(endpoint_slice, "endpoints")
    lines.add("Endpoints:" if endpoints else f"Endpoints: {NONE}")
    for endpoint in endpoints:
        lines.field("- Addresses", or_none(", ".join(endpoint["addresses"])), 1)
        lines.add("Conditions:", 2)
        ready = dig(endpoint, "conditions", "ready")
        lines.field("Ready", _UNSET if ready is None else str(ready).lower(), 3)
        lines.field("Hostname", endpoint.get("hostname", _UNSET), 2)
        if target := endpoint.get("targetRef"):
            lines.field("TargetRef", f"{target.get('kind', '')}/{target.get('name', '')}", 2)
        lines.field("NodeName", endpoint.get("nodeName", _UNSET), 2)
        lines.field("Zone", endpoint.get("zone", _UNSET), 2)
    describe_events(lines, related)
