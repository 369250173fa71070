"""Finds the settings of a pod that keep it from resolving the names of Services.

These things can be wrong with a pod's resolver (see ``resolvers``):

- ``asks_node``: the pod's dnsPolicy selects the node's name server.
- ``wrong_server``: its first name server is not cluster DNS.
- ``wrong_search``: its search domains or options do not expand a name to that of the Service.
- ``captured``: one of its search domains has a wildcard, which answers before the Service does.
- ``shadowed``: its hosts file gives the name another address.
"""

from __future__ import annotations

import shlex
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.diagnosis.core.dns import names, server
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, causing
from podwire.diagnosis.core.views.objects import (
    endpoints_of,
    external_addresses,
    kubectl,
    label,
    listed,
    subject,
)
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.diagnosis.core.views.resolvers import (
    asks,
    distinct_resolvers,
    is_edited,
    resolver_of,
)
from podwire.diagnosis.core.views.selectors import WORKLOADS
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.counterfactuals import compact_json
from podwire.emulator.kube.metallb import kinds as metallb
from podwire.emulator.userland.dns.core.resolv_conf import candidates, parse_resolv_conf

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsCapture, PodResolver

# These variables override the search domains and the options of resolv.conf.
_RESOLVER_VARIABLES: Final = frozenset(("LOCALDOMAIN", "RES_OPTIONS"))
# What the kubelet sets by default.
_DEFAULT_NDOTS: Final = 5


class _Correction(NamedTuple):
    """Fields of ``dnsConfig`` that a pod should have; the text continues "the pod with"."""

    text: str
    fields: Object


def _dns_policy(pod: Object) -> str:
    return str(pod["spec"].get("dnsPolicy", "ClusterFirst"))


# The mistakes


def asks_node(pod: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if a pod uses its node's resolver instead of cluster DNS."""
    policy = _dns_policy(pod)
    if policy == "Default":
        setting = "dnsPolicy Default"
    elif policy == "ClusterFirst" and pod["spec"].get("hostNetwork"):
        setting = "hostNetwork with dnsPolicy ClusterFirst"
    else:
        return None
    cause = f"Pod {label(pod)} has {setting}"
    finding = _about_pod(FindingKind.DNS_POLICY, pod, cause, _use_cluster_dns(pod, evidence))
    consequence = "it asks the node's resolver instead of cluster DNS, and that knows no Services"
    return causing(finding, consequence)


def wrong_server(pod: Object, servers: Sequence[str], evidence: Evidence) -> Finding | None:
    """Return a finding if the first of a pod's name ``servers`` is not cluster DNS."""
    dns_address = dig(server.dns_service(evidence), "spec", "clusterIP")
    if asks_node(pod, evidence) or dns_address in servers[:1]:
        return None

    is_pods_choice = _dns_policy(pod) == "None"
    if dns_address and (is_pods_choice or is_edited(resolver_of(pod, evidence))):
        first_server = f"the name server {servers[0]}" if servers else "no name server"
        predicate = f"asks {first_server}, but cluster DNS is at {dns_address}"
        return _blame_setting(FindingKind.DNS_SERVER, pod, predicate, evidence)

    # The kubelet has chosen this address, so the Service of cluster DNS should have it.
    if not is_pods_choice and servers and server.service_at(servers[0], evidence) is None:
        return server.misplaced_service(evidence, servers[0])
    return None


def wrong_search(pod: Object, name: str, full_name: str, evidence: Evidence) -> Finding | None:
    """Return a finding if a pod's resolver does not expand a name to a Service's full name."""
    resolver = resolver_of(pod, evidence)
    if resolver is None:
        return None
    name = name.lower()
    config = parse_resolv_conf(resolver["resolv_conf"])

    if f"{full_name}." in candidates(name, config, resolver["libc"]):
        # The name is right, but in an IPv6-only cluster, its type must be too.  musl ignores this.
        if config.no_aaaa and resolver["libc"] != "musl" and 4 not in evidence.versions:
            correction = _Correction("other options", {"options": _options_except("no-aaaa", pod)})
            predicate = "has the option no-aaaa, so it never asks for IPv6 addresses"
            return _blame_setting(FindingKind.DNS_SEARCH, pod, predicate, evidence, correction)
        return None

    if not full_name.startswith(f"{name}."):
        return _no_prefix_of_full_name(pod, name, full_name)

    needed_domain = full_name.removeprefix(f"{name}.")
    if needed_domain in config.search:
        correction = _with_ndots(pod, _DEFAULT_NDOTS)
        predicate = f"has ndots:{config.ndots}, so its resolver takes {name} for a full name"
        return _blame_setting(FindingKind.DNS_SEARCH, pod, predicate, evidence, correction)

    domains = f"only {listed(config.search)}" if config.search else "no domains"
    predicate = f"searches {domains}, so it never asks for {full_name}"
    domain = evidence.cluster_domain
    if needed_domain not in (f"{namespace_of(pod)}.svc.{domain}", f"svc.{domain}", domain):
        # No dnsPolicy provides the domain of another namespace.
        searches = [*items(pod, "spec", "dnsConfig", "searches"), needed_domain]
        correction = _Correction(f"the search domain {needed_domain}", {"searches": searches})
        return _blame_setting(FindingKind.DNS_SEARCH, pod, predicate, evidence, correction)
    return _blame_setting(FindingKind.DNS_SEARCH, pod, predicate, evidence)


def _no_prefix_of_full_name(pod: Object, name: str, full_name: str) -> Finding:
    """Explain a name that no search domain can complete, such as ``web.default.cluster.local``."""
    kind = FindingKind.NAME_DOMAIN
    cause = f"{name} does not exist; the Service's full name is {full_name}"
    if name.endswith("."):
        kind = FindingKind.DNS_SEARCH
        cause += ", and search domains do not apply after a final dot"
    return _about_pod(kind, pod, cause, f"Use the name {full_name}")


def captured(capture: DnsCapture, evidence: Evidence) -> Finding | None:
    """Explain a lookup that a search domain of the pod ends before it reaches the Service."""
    pod = evidence.get("Pod", capture["pod"], capture["namespace"])
    resolver = resolver_of(pod, evidence)
    if pod is None or resolver is None:
        return None
    name, question = capture["name"].lower(), capture["question"]
    domain = question.removeprefix(f"{name}.")
    config = parse_resolv_conf(resolver["resolv_conf"])
    if question == name:
        predicate = f"has ndots:{config.ndots}, so it tries {name} before its search domains"
        correction = _with_ndots(pod, _DEFAULT_NDOTS)
    elif name == capture["wanted"]:
        # The pod keeps its search domain, and tries only names as long as this one without it.
        predicate = f"searches {domain} with ndots:{config.ndots} before it tries {name} itself"
        correction = _with_ndots(pod, name.count("."))
    else:
        predicate = f"searches {domain} before the domain of {capture['wanted']}"
        others = [each for each in items(pod, "spec", "dnsConfig", "searches") if each != domain]
        correction = _Correction(
            f"{domain} as its last search domain", {"searches": [*others, domain]}
        )
    finding = _blame_setting(FindingKind.DNS_SEARCH, pod, predicate, evidence, correction)
    return replace(finding, cause=f"{finding.cause}, and {capture['response']}")


def is_foreign(addresses: Iterable[str], service: Object, evidence: Evidence) -> bool:
    """Return whether none of the addresses belongs to a Service or its endpoints."""
    own = {*items(service, "spec", "clusterIPs"), *external_addresses(service)}
    for version in evidence.versions:
        endpoints = endpoints_of(service, None, evidence.of_version(version))
        own.update(endpoint.ip for endpoint in endpoints)
    return own.isdisjoint(addresses)


def shadowed(pod: Object, name: str, service: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if an entry that was added to a pod's hosts file hides a Service."""
    for line_number, address, hostname in items(resolver_of(pod, evidence), "hosts"):
        if hostname != name.lower().rstrip(".") or not is_foreign([address], service, evidence):
            continue
        aliases = items(pod, "spec", "hostAliases")
        if any(name in items(alias, "hostnames") for alias in aliases):
            source = "its hostAliases"
            command = _change_spec(pod, {"hostAliases": _without(name, aliases)}, evidence)
        else:
            source = f"line {line_number} of its /etc/hosts"
            delete_line = ("sed", "-i", f"{line_number}d", "/etc/hosts")
            command = str(kubectl("exec", pod, "", "--", *delete_line))
        cause = (
            f"In pod {label(pod)}, {name} is {address} because of {source}, "
            f"which hides Service {label(service)}"
        )
        return _about_pod(FindingKind.HOSTS_SHADOW, pod, cause, Remedy("Remove the entry", command))
    return None


def _without(name: str, host_aliases: list[Object]) -> list[Object]:
    """Return ``hostAliases`` without a name, and without the entries that have no other one."""
    kept = []
    for alias in host_aliases:
        hostnames = [hostname for hostname in items(alias, "hostnames") if hostname != name]
        if hostnames:
            kept.append({**alias, "hostnames": hostnames})
    return kept


# Findings and remedies


def _about_pod(kind: FindingKind, pod: Object, cause: str, remedy: str) -> Finding:
    return Finding(kind, Depth.WORKLOAD, cause, remedy, subject("Pod", pod))


def _options_except(name: str, pod: Object) -> list[Object]:
    options = items(pod, "spec", "dnsConfig", "options")
    return [option for option in options if option["name"] != name]


def _with_ndots(pod: Object, ndots: int) -> _Correction:
    options = [*_options_except("ndots", pod), {"name": "ndots", "value": str(ndots)}]
    return _Correction(f"ndots:{ndots}", {"options": options})


def _blame_setting(
    kind: FindingKind,
    pod: Object,
    predicate: str,
    evidence: Evidence,
    correction: _Correction | None = None,
) -> Finding:
    """Return a finding that names the file, variable or field that gave a pod its resolver.

    ``predicate`` continues "Pod NAME".  Without a ``correction``, the mistake is the dnsPolicy.
    """
    cause = f"Pod {label(pod)} {predicate}"
    resolver = resolver_of(pod, evidence)
    if resolver and is_edited(resolver):
        cause += "; its /etc/resolv.conf is not the one that the kubelet wrote"
        command = _write_resolv_conf(pod, resolver["original"])
        return _about_pod(kind, pod, cause, Remedy("Restore the file", command))

    environment = items(pod["spec"]["containers"][0], "env")
    variables = _RESOLVER_VARIABLES.intersection(variable["name"] for variable in environment)
    if kind == FindingKind.DNS_SEARCH and variables:
        source = listed(sorted(variables))
        remedy = "Remove that from its environment"
    elif correction is not None:
        source = "dnsConfig"
        command = _change_spec(pod, {"dnsConfig": correction.fields}, evidence)
        remedy = Remedy(f"Recreate the pod with {correction.text}", command)
    else:
        source = f"dnsPolicy {_dns_policy(pod)} and dnsConfig"
        remedy = _use_cluster_dns(pod, evidence)
    return _about_pod(kind, pod, f"{cause} (set by its {source})", remedy)


def _write_resolv_conf(pod: Object, text: str) -> str:
    """Return the command, on one line, that replaces the resolv.conf of a pod."""
    echoes = [shlex.join(("echo", *line.split())) for line in text.splitlines()]
    script = f"({'; '.join(echoes)}) > /etc/resolv.conf"
    return str(kubectl("exec", pod, "", "--", "sh", "-c", script))


def _use_cluster_dns(pod: Object, evidence: Evidence) -> str:
    """Return the remedy that gives a pod the dnsPolicy for cluster DNS."""
    policy = "ClusterFirstWithHostNet" if pod["spec"].get("hostNetwork") else "ClusterFirst"
    command = _change_spec(pod, {"dnsPolicy": policy}, evidence)
    return Remedy(f"Recreate the pod with dnsPolicy {policy}", command)


def _change_spec(pod: Object, spec: Object, evidence: Evidence) -> str:
    """Return the command that merges fields into the spec of a pod, or of its workload's pods."""
    owner = workload_of(pod)
    if owner.kind in WORKLOADS and (workload := evidence.get(*owner)):
        patch = compact_json({"spec": {"template": {"spec": spec}}})
        return str(kubectl("patch", workload, owner.kind.lower(), "--type=merge", "-p", patch))
    # These fields of a pod are immutable, so the pod is replaced with a patched copy.
    patch = compact_json({"spec": spec})
    options = ("--dry-run=client", "-o", "json", "--type=merge", "-p", patch)
    return f"{kubectl('patch', pod, 'pod', *options)} | kubectl replace --force -f -"


# The checks of ``podwire diagnose``


def check_clients(evidence: Evidence) -> Iterator[Finding]:
    """Yield what keeps pods from resolving Services, for one pod with each distinct resolver.

    If a pod's spec asks for the unusual setting, the finding is only a note.
    """
    dns_service = server.dns_service(evidence)
    # One Service of each namespace, whose names the pods of that namespace should resolve.
    sample_services = {namespace_of(service): service for service in evidence.all("Service")}
    for resolver in distinct_resolvers(evidence):
        pod = evidence.get("Pod", resolver["pods"][0], resolver["namespace"])
        if pod is None:
            continue
        yield from _check_hosts(pod, resolver, evidence)
        if dns_service is None:
            continue
        sample = sample_services.get(resolver["namespace"])
        if finding := _check_resolv_conf(pod, resolver, dns_service, sample, evidence):
            yield finding
    yield from _check_captures(evidence)


def _check_captures(evidence: Evidence) -> Iterator[Finding]:
    """Yield one finding for each resolver with a search domain that hides Services."""
    by_pod: dict[tuple[str, str], DnsCapture] = {}
    for review in evidence.dns_reviews.values():
        for capture in review["captures"]:
            by_pod.setdefault((capture["namespace"], capture["pod"]), capture)
    for capture in by_pod.values():
        if finding := captured(capture, evidence):
            yield finding


def _check_hosts(pod: Object, resolver: PodResolver, evidence: Evidence) -> Iterator[Finding]:
    """Yield the entries of a pod's hosts file that hide a Service."""
    for _line_number, _address, hostname in resolver["hosts"]:
        name = names.parse_name(hostname, namespace_of(pod), evidence)
        service = name.find(evidence) if name else None
        if service and (finding := shadowed(pod, hostname, service, evidence)):
            yield finding


def _check_resolv_conf(
    pod: Object,
    resolver: PodResolver,
    dns_service: Object,
    sample: Object | None,
    evidence: Evidence,
) -> Finding | None:
    """Check a pod's name server and search domains; ``sample`` is a Service of its namespace."""
    if finding := asks_node(pod, evidence):
        # This is normal for agents of nodes, and for the system's pods, such as the DNS pods.
        is_node_agent = pod["spec"].get("hostNetwork") and not sample
        if is_node_agent or namespace_of(pod) in (NAMESPACE, metallb.NAMESPACE):
            return None
        return replace(finding, is_note=True)
    if not asks(resolver, dns_service):
        return _check_other_server(pod, resolver, evidence)

    service = sample or dns_service
    short_name, namespace = name_of(service), namespace_of(service)
    full_name = names.ServiceName(short_name, namespace).in_full(evidence)
    if sample and (finding := wrong_search(pod, short_name, full_name, evidence)):
        return replace(finding, is_note=_dns_policy(pod) == "None" and not is_edited(resolver))
    if finding := wrong_search(pod, f"{short_name}.{namespace}", full_name, evidence):
        # Pods often lower ndots on purpose, to resolve external names faster.
        return replace(finding, is_note=not is_edited(resolver))
    return None


def _check_other_server(pod: Object, resolver: PodResolver, evidence: Evidence) -> Finding | None:
    """Check a pod whose first name server is not cluster DNS."""
    servers = parse_resolv_conf(resolver["resolv_conf"]).nameservers
    finding = wrong_server(pod, servers, evidence)
    if finding is None or not servers or not server.may_serve(servers[0], evidence):
        return finding
    if server.service_at(servers[0], evidence):
        # The user runs another DNS Service.
        return None
    return replace(finding, is_note=not is_edited(resolver))
