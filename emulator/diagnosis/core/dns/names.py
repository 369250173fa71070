"""Explains why a name that reached a working name server does not resolve."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.diagnosis.core.dns import server
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, as_clause
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    is_headless,
    kubectl,
    label,
    listed,
    patch,
    services_named,
    show,
    similar,
    similar_service,
    slices_of,
)
from podwire.emulator.diagnosis.core.selectors import ANY_NAMESPACE
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.userland.dns.core.checks import DOMAIN, full_name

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


def _about_name(kind: FindingKind, name: ServiceName, cause: str, remedy: str) -> Finding:
    about = Subject("Service", name.service, name.namespace)
    return Finding(kind, Depth.SERVICE, cause, remedy, about)


def why_no_service(name: ServiceName, evidence: Evidence) -> Finding:
    """Say which Service was probably meant by the name of one that does not exist."""
    wanted = name.service
    absent = f"There is no Service {wanted} in namespace {name.namespace}"
    if spaces := [*map(namespace_of, services_named(wanted, evidence))]:
        space = similar(name.namespace, spaces) or spaces[0]
        cause = f"{absent}; {wanted} is in namespace {listed(spaces)}"
        remedy = f"Use the name {wanted}.{space}"
        return _about_name(FindingKind.NAME_NAMESPACE, name, cause, remedy)
    if near := similar_service(wanted, name.namespace, evidence):
        return _about_name(
            FindingKind.NAME_MISSPELLED,
            name,
            f"{absent}; there is {near}",
            f"Use the name {near}" + ("" if name.namespace == "default" else f".{name.namespace}"),
        )
    for kind in ("Deployment", "Pod"):
        if (found := evidence.get(kind, wanted, name.namespace)) is not None:
            cause = f"{absent}; {wanted} is a {kind}, which has no DNS name without a Service"
            remedy = f"Create a Service: {kubectl('expose', found, kind.lower(), '--port=PORT')}"
            return _about_name(FindingKind.NAME_NOT_A_SERVICE, name, cause, remedy)
    near = similar_service(wanted, ANY_NAMESPACE, evidence)
    if (space := next(map(namespace_of, services_named(near, evidence)), "")) not in (
        "",
        server.NAMESPACE,
    ):
        cause = f"{absent}; there is {near} in namespace {space}"
        return _about_name(FindingKind.NAME_MISSPELLED, name, cause, f"Use the name {near}.{space}")
    remedy = "Create it, or use a name from: kubectl get services -A"
    return _about_name(FindingKind.NAME_UNKNOWN, name, absent, remedy)


def why_no_records(
    name: ServiceName, service: Object, lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence
) -> Finding | None:
    """Return the reason why an existing Service has no address under a name."""
    if service["spec"].get("type") == "ExternalName":
        return _broken_alias(service, evidence) or _external_alias(
            service, lookup, answer, evidence
        )
    if (is_headless(service) or name.host) and (found := why_no_endpoints(service, evidence)):
        why = f"{lookup.name} has no address, as a headless Service's name stands for its endpoints"
        return replace(found, cause=f"{found.cause}. {why}")
    endpoints = [
        each for piece in slices_of(service, evidence) for each in items(piece, "endpoints")
    ]
    hosts = [
        each["hostname"]
        for each in endpoints
        if "hostname" in each and dig(each, "conditions", "ready") is not False
    ]
    if name.host and name.host not in hosts:
        cause = f"Service {label(service)} has no ready pod with the hostname {name.host}"
        cause += f"; it has {listed(hosts)}" if hosts else ""
        remedy = f"Use a ready pod that has hostname {name.host} and subdomain {name.service}"
        return about_service(FindingKind.NAME_NO_HOST, service, cause, remedy)
    return None


def _alias(service: Object, why: str, remedy: str) -> Finding:
    target = service["spec"]["externalName"]
    cause = f"Service {label(service)} is an alias of {target}, which does not resolve: {why}"
    return about_service(FindingKind.EXTERNAL_NAME, service, cause, remedy)


def _broken_alias(service: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if an ExternalName cannot resolve, whatever external servers know."""
    target = service["spec"].get("externalName", "").rstrip(".")
    if target.replace(".", "").isdigit():
        remedy = "For an address, use a Service without a selector, and an EndpointSlice"
        return _alias(
            service, "externalName is looked up as a name, not used as an address", remedy
        )
    name = parse_name(target, namespace_of(service), evidence)
    if name is None:
        return None
    if evidence.get("Service", name.service, name.namespace) is None:
        if name.domain != DOMAIN:
            return None
        why = as_clause(why_no_service(name, evidence).cause)
        return _alias(service, why, f"Correct its externalName: {show(service, 'service')}")
    if not name.domain:
        full = full_name(name.service, name.namespace, name.host)
        why = "search domains do not apply to an alias"
        return _alias(
            service,
            why,
            f"Use the full name: {patch(service, 'service', ('spec', 'externalName'), full)}",
        )
    return None


def _external_alias(
    service: Object, lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence
) -> Finding:
    target = service["spec"]["externalName"]
    name = parse_name(target, namespace_of(service), evidence)
    behind = name and evidence.get("Service", name.service, name.namespace)
    edit = f"its externalName: {show(service, 'service')}"
    if behind and (found := why_no_endpoints(behind, evidence)):
        return _alias(service, found.cause, f"{found.remedy}; or correct {edit}")
    if not behind and (problem := _upstream_problem(lookup, answer, evidence)):
        return _alias(service, problem[0], f"{problem[1]}; or correct {edit}")
    remedy = f"Correct {edit}"
    if name is None:
        remedy = f"Set 'externalDNS: true' in the cluster file if it is off, or correct {edit}"
    return _alias(service, "cluster DNS gets no address for it", remedy)


def why_not_external(lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence) -> Finding:
    """Return the reason why a name outside the cluster does not resolve."""
    about = Subject("Name", lookup.name)
    if problem := _upstream_problem(lookup, answer, evidence):
        cause = f"{lookup.name} is outside the cluster, and {problem[0]}"
        return Finding(FindingKind.DNS_UPSTREAM, Depth.CONFIGURATION, cause, problem[1], about)
    cause = f"{lookup.name} is not a Service, and the upstream name server has no address for it"
    remedy = "Check the name's spelling"
    return Finding(FindingKind.NAME_UNKNOWN, Depth.SERVICE, cause, remedy, about)


def _upstream_problem(
    lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence
) -> tuple[str, str] | None:
    """Return why no upstream server responds to queries for a name, and the remedy."""
    if answer and not answer["upstream"]:
        why = f"the Corefile forwards no queries for it: {answer['answered_by']} answers"
        remedy = f"Check its plugin 'forward': {server.SHOW_COREFILE}"
    elif lookup.error in ("NXDOMAIN", "NODATA"):
        return None
    elif answer and not server.is_gateway(answer["upstream"], evidence):
        why = f"CoreDNS gets no answer from its upstream server {answer['upstream']}"
        remedy = f"Give {answer['answered_by']} a server that it can reach: {server.SHOW_COREFILE}"
    elif lookup.error == "REFUSED":
        why = "the cluster has no upstream name server"
        remedy = "Set 'externalDNS: true' in the cluster file"
    else:
        why = f"the upstream name server does not answer ({lookup.error})"
        remedy = "Check externalDNS in the cluster file, and that CoreDNS can reach its upstream"
    return why, remedy


def check_aliases(evidence: Evidence) -> Iterator[Finding]:
    """Yield the ExternalName Services that cannot resolve."""
    for service in evidence.all("Service"):
        if service["spec"].get("externalName") and (found := _broken_alias(service, evidence)):
            yield found
