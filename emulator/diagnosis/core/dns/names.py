"""Explains why a name that reached a working name server does not resolve."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.emulator.base.text.typos import similar
from podwire.emulator.diagnosis.core.dns import server
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, as_clause
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    kubectl,
    label,
    listed,
    patch,
    services_named,
    show,
    similar_service,
    slices_of,
    subject,
)
from podwire.emulator.diagnosis.core.selectors import ANY_NAMESPACE
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.userland.dns.core.checks import DOMAIN, full_name
from podwire.emulator.userland.dns.core.plugins.kubernetes import MAX_ALIASES

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Lookup
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsAnswer


class ServiceName(NamedTuple):
    """The parts of ``[HOST.]SERVICE[.NAMESPACE[.svc[.DOMAIN]]]``."""

    service: str
    namespace: str
    host: str = ""
    domain: str = ""


def parse_name(name: str, namespace: str, evidence: Evidence) -> ServiceName | None:
    """Return the Service that a name seems to mean in a namespace; None for an external name."""
    parts, domain = name.lower().rstrip(".").split("."), ""
    is_certain = "svc" in parts[1:]
    if is_certain:
        at = parts.index("svc", 1)
        parts, domain = parts[:at], ".".join(parts[at + 1 :])
    elif name.lower().rstrip(".").endswith(f".{DOMAIN}"):
        parts, is_certain = parts[:-2], True
    namespaces = [name_of(each) for each in evidence.all("Namespace")]
    match parts:
        case [service]:
            return ServiceName(service, namespace, "", domain)
        case [host, service] if (
            not is_certain
            and service not in namespaces
            and evidence.get("Service", service, namespace)
        ):
            return ServiceName(service, namespace, host, domain)
        case [service, space] if (
            is_certain
            or space in namespaces
            or evidence.get("Service", service, similar(space, namespaces))
        ):
            return ServiceName(service, space, "", domain)
        case [host, service, space] if is_certain or space in namespaces:
            return ServiceName(service, space, host, domain)
    return None


def why_no_service(name: ServiceName, evidence: Evidence) -> Finding:
    """Name what was probably meant by the name of a Service that does not exist."""
    wanted, own = name.service, name.namespace
    kind, hint = FindingKind.NAME_UNKNOWN, ""
    remedy = "Create it, or use a name from: kubectl get services -A"
    kinds = [each for each in ("Deployment", "Pod") if evidence.get(each, wanted, own)]
    near = similar_service(wanted, own, evidence)
    far = "" if near or kinds else similar_service(wanted, ANY_NAMESPACE, evidence)
    others = {*map(namespace_of, services_named(far, evidence))} - {NAMESPACE}
    if spaces := [*map(namespace_of, services_named(wanted, evidence))]:
        kind, hint = FindingKind.NAME_NAMESPACE, f"; {wanted} is in namespace {listed(spaces)}"
        remedy = f"Use the name {wanted}.{similar(own, spaces) or spaces[0]}"
    elif near or others:
        kind, space = FindingKind.NAME_MISSPELLED, min(others, default=own)
        hint = f"; there is {near or far}" + (f" in namespace {space}" if far else "")
        remedy = f"Use the name {near or far}.{space}"
    elif kinds and (obj := evidence.get(kinds[0], wanted, own)):
        kind = FindingKind.NAME_NOT_A_SERVICE
        hint = f"; {wanted} is a {kinds[0]}, which has no DNS name without a Service"
        remedy = f"Create a Service: {kubectl('expose', obj, kinds[0].lower(), '--port=PORT')}"
    cause = f"There is no Service {wanted} in namespace {own}{hint}"
    return Finding(kind, Depth.SERVICE, cause, remedy, Subject("Service", wanted, own))


def why_no_records(
    name: ServiceName, service: Object, lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence
) -> Finding | None:
    """Return the reason why an existing Service has no address under a name."""
    if service["spec"].get("type") == "ExternalName":
        target = service["spec"]["externalName"]
        meant = parse_name(target, name.namespace, evidence)
        behind = meant and evidence.get("Service", meant.service, meant.namespace)
        outside = why_not_external(replace(lookup, name=target), answer, evidence)
        found = why_no_endpoints(behind, evidence) if behind else outside
        edit = f"; or correct its externalName: {show(service, 'service')}"
        reason = (found.cause, found.remedy + edit) if found else ("it has no address",)
        return _broken_alias(service, evidence) or _alias(service, *reason)
    if (is_headless(service) or name.host) and (found := why_no_endpoints(service, evidence)):
        why = f"{lookup.name} has no address, as a headless Service's name stands for its endpoints"
        return replace(found, cause=f"{found.cause}. {why}")
    ends = (each for piece in slices_of(service, evidence) for each in items(piece, "endpoints"))
    ready = (each for each in ends if dig(each, "conditions", "ready") is not False)
    hosts = [each["hostname"] for each in ready if "hostname" in each]
    if name.host and name.host not in hosts:
        cause = f"Service {label(service)} has no ready pod with the hostname {name.host}"
        cause += f"; it has {listed(hosts)}" if hosts else ""
        remedy = f"Use a ready pod that has hostname {name.host} and subdomain {name.service}"
        return about_service(FindingKind.NAME_NO_HOST, service, cause, remedy)
    return None


def _alias(service: Object, why: str, remedy: str = "") -> Finding:
    target = service["spec"]["externalName"]
    cause = f"Service {label(service)} is an alias of {target}, which does not resolve: {why}"
    remedy = remedy or f"Correct its externalName: {show(service, 'service')}"
    return about_service(FindingKind.EXTERNAL_NAME, service, cause, remedy)


def _target(service: Object) -> str:
    """Return the name that a Service is an alias of, or ""; other types ignore externalName."""
    is_alias = service["spec"].get("type") == "ExternalName"
    return str(service["spec"]["externalName"]).rstrip(".") if is_alias else ""


def alias_of_address(service: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if the chain of aliases that starts at a Service ends at an IP address."""
    current: Object | None = service
    for _ in range(MAX_ALIASES):
        if current is None or not (target := _target(current)):
            break
        if target.replace(".", "").isdigit():
            remedy = "For an address, use a Service without a selector, and an EndpointSlice"
            return _alias(current, "externalName must be a DNS name, not an IP address", remedy)
        name = parse_name(target, namespace_of(current), evidence)
        if name is None or name.domain != DOMAIN:
            break
        current = evidence.get("Service", name.service, name.namespace)
    return None


def _broken_alias(service: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if an ExternalName cannot resolve, whatever external servers know."""
    target = _target(service)
    if found := alias_of_address(service, evidence):
        return found
    name = parse_name(target, namespace_of(service), evidence) if target else None
    exists = name and evidence.get("Service", name.service, name.namespace)
    if name and not exists and name.domain == DOMAIN:
        return _alias(service, as_clause(why_no_service(name, evidence).cause))
    if name and exists and not name.domain:
        full = full_name(name.service, name.namespace, name.host)
        remedy = f"Use the full name: {patch(service, 'service', ('spec', 'externalName'), full)}"
        return _alias(service, "search domains do not apply to an alias", remedy)
    return None


def why_not_external(lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence) -> Finding:
    """Return the reason why a name outside the cluster does not resolve."""
    kind, depth = FindingKind.DNS_UPSTREAM, Depth.CONFIGURATION
    if answer and not answer["upstream"]:
        why = f"the Corefile forwards no queries for it: {answer['answered_by']} answers"
        remedy = f"Check its plugin 'forward': {server.SHOW_COREFILE}"
    elif lookup.error in ("NXDOMAIN", "NODATA"):
        kind, depth = FindingKind.NAME_UNKNOWN, Depth.SERVICE
        why, remedy = "the upstream name server has no address for it", "Check the name's spelling"
    elif answer and not server.is_gateway(answer["upstream"], evidence):
        why = f"CoreDNS gets no answer from its upstream server {answer['upstream']}"
        remedy = f"Give {answer['answered_by']} a server that it can reach: {server.SHOW_COREFILE}"
    elif lookup.error == "REFUSED":
        why = "the cluster has no upstream name server"
        remedy = "Set 'externalDNS: true' in the cluster file"
    else:
        why = f"the upstream name server does not answer ({lookup.error})"
        remedy = "Check externalDNS in the cluster file, and that CoreDNS can reach its upstream"
    cause = f"{lookup.name} is not a Service of the cluster, and {why}"
    return Finding(kind, depth, cause, remedy, Subject("Name", lookup.name))


def check_aliases(evidence: Evidence) -> Iterator[Finding]:
    """Return the ExternalName Services that cannot resolve."""
    for service in evidence.all("Service"):
        found = _broken_alias(service, evidence)
        # The alias at the end of a chain has its own finding.
        if found and found.subject == subject("Service", service):
            yield found
