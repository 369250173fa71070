"""Explains why a name that reached a working name server does not resolve.

The name may stand for a Service that does not exist, for one without an address, for an alias
(an ExternalName Service) whose target does not resolve, or for a host outside the cluster.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.diagnosis.core.dns import server
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    as_clause,
    causing,
    remedy_in,
)
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.diagnosis.core.views.objects import (
    about_service,
    entries_in,
    is_endpoint_ready,
    kubectl,
    label,
    listed,
    patch,
    selected_pods,
    services_named,
    show,
    similar_service,
    slices_of,
    subject,
)
from podwire.diagnosis.core.views.selectors import ANY_NAMESPACE
from podwire.emulator.base.commands import advise
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.typos import similar
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import BUILT_IN_LABEL
from podwire.emulator.userland.dns.core.checks import full_name
from podwire.emulator.userland.dns.core.cluster import MAX_ALIASES
from podwire.emulator.userland.ingress.core.rules import external_name_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.attempt import Lookup
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsAnswer
    from podwire.emulator.kube.changes.undo import Undo

_NO_INTERNET: Final = "Use the name of a Service: a cluster in the browser has no Internet access"


class ServiceName(NamedTuple):
    """The parts of ``[HOST.]SERVICE[.NAMESPACE[.svc[.DOMAIN]]]``."""

    service: str
    namespace: str
    host: str = ""
    domain: str = ""

    @property
    def subject(self) -> Subject:
        """The Service as the subject of a finding."""
        return Subject("Service", self.service, self.namespace)

    def find(self, evidence: Evidence) -> Object | None:
        """Return the Service with this name, or None if it does not exist."""
        return evidence.get("Service", self.service, self.namespace)

    def in_full(self, evidence: Evidence) -> str:
        """Return the full name in the cluster's domain, whichever domain this name has."""
        return full_name(self.service, self.namespace, self.host, domain=evidence.cluster_domain)


def parse_name(name: str, namespace: str, evidence: Evidence) -> ServiceName | None:
    """Return the Service that a name seems to mean in a namespace; None for an external name.

    A name with ``svc`` or the cluster's domain is certainly internal.  Others are ambiguous:
    ``web.shop`` can be the Service web in the namespace shop, the host web of the Service shop, or
    an external name.  The existing namespaces and Services decide.
    """
    name = name.lower().rstrip(".")
    labels = name.split(".")
    if "svc" in labels[1:]:
        svc_index = labels.index("svc", 1)
        domain = ".".join(labels[svc_index + 1 :])
        return _from_labels(labels[:svc_index], namespace, domain)
    if name.endswith(f".{evidence.cluster_domain}"):
        # The user has forgotten ``svc``.
        return _from_labels(name.removesuffix(f".{evidence.cluster_domain}").split("."), namespace)

    namespaces = list(map(name_of, evidence.all("Namespace")))
    if len(labels) == 1 or labels[-1] in namespaces:
        return _from_labels(labels, namespace)
    if len(labels) == 2:
        first, second = labels
        host = ServiceName(service=second, namespace=namespace, host=first)
        if host.find(evidence) or deletion_of(host, evidence):
            return host
        if deletion_of(ServiceName(first, second), evidence):
            # So was its namespace.
            return ServiceName(first, second)
        if evidence.get("Service", first, similar(second, namespaces)):
            # The namespace is misspelled.
            return ServiceName(service=first, namespace=second)
    return None


def is_host_of_service(name: str, namespace: str, evidence: Evidence) -> bool:
    """Return whether a name, such as ``db-0.db``, stands for an existing pod of a Service."""
    parsed = parse_name(name, namespace, evidence)
    if parsed is None or (service := parsed.find(evidence)) is None:
        return False
    pods = selected_pods(service, evidence)
    return any(pod["spec"].get("hostname") == parsed.host for pod in pods)


def _from_labels(labels: list[str], own_namespace: str, domain: str = "") -> ServiceName | None:
    """Read the labels of ``[HOST.]SERVICE[.NAMESPACE]``; a host requires the namespace."""
    match labels:
        case [service]:
            return ServiceName(service, own_namespace, domain=domain)
        case [service, namespace]:
            return ServiceName(service, namespace, domain=domain)
        case [host, service, namespace]:
            return ServiceName(service, namespace, host, domain)
    return None


class _Hint(NamedTuple):
    """What a user probably meant by the name of a Service that does not exist."""

    kind: FindingKind
    clause: str
    remedy: str


def why_no_service(name: ServiceName, evidence: Evidence) -> Finding:
    """Explain the name of a Service that does not exist, with what was probably meant."""
    cause = f"There is no Service {name.service} in namespace {name.namespace}"
    if deletion := deletion_of(name, evidence):
        return _deleted(name, deletion, evidence)
    hint = (
        _in_other_namespace(name, evidence)
        or _misspelled(name, evidence)
        or _not_a_service(name, evidence)
        or _misspelled_in_other_namespace(name, evidence)
    )
    if hint is None:
        remedy = Remedy("Create it, or use a name from", "kubectl get services -A")
        return Finding(FindingKind.NAME_UNKNOWN, Depth.SERVICE, cause, remedy, name.subject)
    return Finding(hint.kind, Depth.SERVICE, f"{cause}; {hint.clause}", hint.remedy, name.subject)


def deletion_of(name: ServiceName, evidence: Evidence) -> Undo | None:
    """Return the undo that creates a Service again, if the journal shows that it was deleted."""
    return search(evidence).deletions().about(name.subject).first()


def _deleted(name: ServiceName, deletion: Undo, evidence: Evidence) -> Finding:
    """Explain the name of a Service that was deleted; it may have been renamed or moved."""
    consequence = f"{name.in_full(evidence)} does not exist"
    if hint := _in_other_namespace(name, evidence) or _misspelled(name, evidence):
        consequence += f"; {hint.clause}"
    remedy = by_undoing(deletion, "Create it again")
    finding = Finding(
        FindingKind.NAME_DELETED, Depth.SERVICE, deletion.clause, remedy, name.subject
    )
    return causing(finding, consequence)


def _in_other_namespace(name: ServiceName, evidence: Evidence) -> _Hint | None:
    namespaces = list(map(namespace_of, services_named(name.service, evidence)))
    if not namespaces:
        return None
    likeliest = similar(name.namespace, namespaces) or namespaces[0]
    return _Hint(
        FindingKind.NAME_NAMESPACE,
        f"{name.service} is in namespace {listed(namespaces)}",
        f"Use the name {name.service}.{likeliest}",
    )


def _misspelled(name: ServiceName, evidence: Evidence) -> _Hint | None:
    correct = similar_service(name.service, name.namespace, evidence)
    if not correct:
        return None
    return _Hint(
        FindingKind.NAME_MISSPELLED,
        f"there is {correct}",
        f"Use the name {correct}.{name.namespace}",
    )


def _not_a_service(name: ServiceName, evidence: Evidence) -> _Hint | None:
    for kind in ("Deployment", "Pod"):
        if obj := evidence.get(kind, name.service, name.namespace):
            return _Hint(
                FindingKind.NAME_NOT_A_SERVICE,
                f"{name.service} is a {kind}, which has no DNS name without a Service",
                Remedy("Create a Service", kubectl("expose", obj, kind.lower(), "--port=PORT")),
            )
    return None


def _misspelled_in_other_namespace(name: ServiceName, evidence: Evidence) -> _Hint | None:
    correct = similar_service(name.service, ANY_NAMESPACE, evidence)
    # With two mistakes at once, a Service of the system is too unlikely to be meant.
    namespaces = set(map(namespace_of, services_named(correct, evidence))) - {NAMESPACE}
    if not namespaces:
        return None
    namespace = min(namespaces)
    return _Hint(
        FindingKind.NAME_MISSPELLED,
        f"there is {correct} in namespace {namespace}",
        f"Use the name {correct}.{namespace}",
    )


def why_no_records(
    name: ServiceName, service: Object, lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence
) -> Finding | None:
    """Return the reason why an existing Service has no address under a name."""
    if service["spec"].get("type") == "ExternalName":
        broken = _broken_alias(service, evidence)
        return broken or _why_target_fails(name, service, lookup, answer, evidence)

    stands_for_endpoints = is_headless(service) or name.host
    if stands_for_endpoints and (finding := why_no_endpoints(service, evidence)):
        cause = (
            f"{finding.cause}. {lookup.name} has no address, as a headless Service's name stands "
            "for its endpoints"
        )
        return replace(finding, cause=cause)
    return why_no_host(name, service, evidence)


def why_no_host(name: ServiceName, service: Object, evidence: Evidence) -> Finding | None:
    """Explain a name whose host is none of a Service's ready endpoints."""
    entries = filter(is_endpoint_ready, entries_in(slices_of(service, evidence)))
    hostnames = [entry["hostname"] for entry in entries if "hostname" in entry]
    if not name.host or name.host in hostnames:
        return None
    cause = f"Service {label(service)} has no ready pod with the hostname {name.host}"
    if hostnames:
        cause += f"; it has {listed(hostnames)}"
    for pod in selected_pods(service, evidence):
        subdomain = pod["spec"].get("subdomain")
        if pod["spec"].get("hostname") == name.host and subdomain != name.service:
            cause += (
                f"; the subdomain of pod {name_of(pod)}, which a StatefulSet takes from its "
                f"serviceName, is {subdomain or 'not set'}"
            )
            break
    remedy = f"Use a ready pod that has hostname {name.host} and subdomain {name.service}"
    return about_service(FindingKind.NAME_NO_HOST, service, cause, remedy)


def _why_target_fails(
    name: ServiceName, alias: Object, lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence
) -> Finding:
    """Explain an alias that is written correctly, but whose target has no address."""
    target = alias["spec"]["externalName"]
    target_name = parse_name(target, name.namespace, evidence)
    if target_name and (target_service := target_name.find(evidence)):
        of_target = why_no_endpoints(target_service, evidence)
    else:
        of_target = why_not_external(replace(lookup, name=target), answer, evidence)
    if of_target is None:
        return _about_alias(alias, "it has no address")
    fallback = Remedy("correct its externalName", show(alias, "service"))
    return _about_alias(alias, of_target.cause, remedy_in(of_target).with_fallback(fallback))


def _about_alias(alias: Object, reason: str, remedy: str = "") -> Finding:
    """Return the finding that the target of an ExternalName Service does not resolve."""
    target = alias["spec"]["externalName"]
    cause = f"Service {label(alias)} is an alias of {target}, which does not resolve: {reason}"
    remedy = remedy or Remedy("Correct its externalName", show(alias, "service"))
    return about_service(FindingKind.EXTERNAL_NAME, alias, cause, remedy)


def alias_of_address(service: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if the chain of aliases that starts at a Service ends at an IP address."""
    for _ in range(MAX_ALIASES):
        target = external_name_of(service).rstrip(".")
        if not target:
            return None
        if target.replace(".", "").isdigit():
            return _about_alias(
                service,
                reason="externalName must be a DNS name, not an IP address",
                remedy="For an address, use a Service without a selector, and an EndpointSlice",
            )
        # Only a full name leads to another Service.
        name = parse_name(target, namespace_of(service), evidence)
        if name is None or name.domain != evidence.cluster_domain:
            return None
        next_service = name.find(evidence)
        if next_service is None:
            return None
        service = next_service
    return None


def _broken_alias(service: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if an ExternalName cannot resolve, whatever external servers know."""
    target = external_name_of(service).rstrip(".")
    if not target:
        return None
    if finding := alias_of_address(service, evidence):
        return finding
    name = parse_name(target, namespace_of(service), evidence)
    if name is None:
        return None
    target_exists = name.find(evidence) is not None
    if name.domain == evidence.cluster_domain and not target_exists:
        missing = why_no_service(name, evidence)
        remedy = missing.remedy if missing.kind == FindingKind.NAME_DELETED else ""
        return _about_alias(service, as_clause(missing.cause), remedy)
    if not name.domain and target_exists:
        correct = name.in_full(evidence)
        command = patch(service, "service", ("spec", "externalName"), correct)
        return _about_alias(
            service,
            reason="search domains do not apply to an alias",
            remedy=Remedy("Use the full name", command),
        )
    return None


def why_not_external(lookup: Lookup, answer: DnsAnswer | None, evidence: Evidence) -> Finding:
    """Return the reason why a name outside the cluster does not resolve.

    ``answer`` is what CoreDNS would do with the query, if that is known.
    """
    if answer and (finding := _why_rewritten_fails(answer, evidence)):
        return finding
    kind, depth = FindingKind.DNS_UPSTREAM, Depth.CONFIGURATION
    if answer and not answer["upstream"]:
        reason = f"the Corefile forwards no queries for it: {answer['answered_by']} answers"
        remedy: str = Remedy("Check its plugin 'forward'", server.SHOW_COREFILE)
    elif lookup.error in ("NXDOMAIN", "NODATA"):
        kind, depth = FindingKind.NAME_UNKNOWN, Depth.SERVICE
        reason = "the upstream name server has no address for it"
        remedy = "Check the name's spelling"
    elif answer and not server.is_gateway(answer["upstream"], evidence):
        reason = f"CoreDNS gets no answer from its upstream server {answer['upstream']}"
        remedy = Remedy(
            f"Give {answer['answered_by']} a server that it can reach", server.SHOW_COREFILE
        )
    elif lookup.error == "REFUSED":
        reason = "the cluster has no upstream name server"
        remedy = advise("Set 'externalDNS: true' in the cluster file", in_browser=_NO_INTERNET)
    else:
        reason = f"the upstream name server does not answer ({lookup.error})"
        remedy = advise(
            "Check externalDNS in the cluster file, and that CoreDNS can reach its upstream",
            in_browser=_NO_INTERNET,
        )
    cause = f"{lookup.name} is not a Service of the cluster, and {reason}"
    finding = Finding(kind, depth, cause, remedy, Subject("Name", lookup.name))
    return _with_namespace_hint(finding, lookup.name, evidence)


def _with_namespace_hint(finding: Finding, name: str, evidence: Evidence) -> Finding:
    """Add the Service that ``name`` may mean, if its second label is a missing namespace.

    Nothing tells ``redis.prod`` from ``redis.io``, so the finding keeps both possibilities.
    """
    labels = name.lower().rstrip(".").split(".")
    if len(labels) != 2:
        return finding
    service, namespace = labels
    hint = _in_other_namespace(ServiceName(service, namespace), evidence)
    if hint is None or evidence.get("Namespace", namespace):
        return finding
    return replace(
        finding,
        cause=f"{finding.cause}; there is no namespace {namespace}, but {hint.clause}",
        remedy=remedy_in(finding).after(f"{hint.remedy} if you mean that Service. Otherwise,"),
    )


def _why_rewritten_fails(answer: DnsAnswer, evidence: Evidence) -> Finding | None:
    """Explain a name that the Corefile turns into that of a Service without an address."""
    target = answer["rewritten"]
    is_in_cluster = target.endswith(f".{evidence.cluster_domain}")
    name = parse_name(target, "default", evidence) if is_in_cluster else None
    if name is None:
        return None
    service = name.find(evidence)
    finding = why_no_endpoints(service, evidence) if service else why_no_service(name, evidence)
    if finding is None:
        return None
    remedy = finding.remedy
    if service is None and finding.kind != FindingKind.NAME_DELETED:
        remedy = Remedy("Create the Service, or correct the rule's target", server.SHOW_COREFILE)
    cause = (
        f"{finding.cause}; CoreDNS rewrites {answer['question']} to {target}, and "
        f"{answer['answered_by']} answers {answer['error']}"
    )
    return replace(finding, cause=cause, remedy=remedy)


def why_upstream_is_down(name: str, answer: DnsAnswer, evidence: Evidence) -> Finding | None:
    """Explain a name that CoreDNS forwards to a Service which has no endpoints or was deleted."""
    address, deleted = answer["upstream"], search(evidence).deletions()
    finding = None
    if services := services_at(address, evidence):
        finding = why_no_endpoints(services[0], evidence)
    elif undo := deleted.first(lambda each: address in items(each.result, "spec", "clusterIPs")):
        finding = _deleted(ServiceName(undo.key.name, undo.key.namespace), undo, evidence)
    if finding is None:
        return None
    forwarding = f"CoreDNS's {answer['answered_by']} sends {name} to {address}"
    return causing(finding, f"nothing responds when {forwarding}")


def check_aliases(evidence: Evidence) -> Iterator[Finding]:
    """Yield the ExternalName Services that cannot resolve, for ``podwire diagnose``."""
    for service in evidence.all("Service"):
        # Only the real API server uses that one, and does not resolve its name.
        if dig(service, "metadata", "labels", BUILT_IN_LABEL):
            continue
        finding = _broken_alias(service, evidence)
        # If the mistake is in a later alias of a chain, that one has its own finding.
        if finding and finding.subject == subject("Service", service):
            yield finding
