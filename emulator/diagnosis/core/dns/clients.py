"""Finds the settings of a pod that keep it from resolving the names of Services."""

from __future__ import annotations

import shlex
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.emulator.diagnosis.core.dns import names, server
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, causing
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    external_addresses,
    kubectl,
    label,
    listed,
    machine_of,
    subject,
)
from podwire.emulator.diagnosis.core.selectors import WORKLOADS
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.metallb import kinds as metallb
from podwire.emulator.userland.dns.core.checks import full_name
from podwire.emulator.userland.dns.core.lookup import candidates
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import PodResolver


def distinct_resolvers(evidence: Evidence) -> list[PodResolver]:
    """Return one of each resolver configuration that pods have."""
    found = (each for node in evidence.nodes.values() for each in node.get("resolvers", ()))
    return [*{repr({**each, "pods": ()}): each for each in found}.values()]


def resolver_of(pod: Object | None, evidence: Evidence) -> PodResolver | None:
    """Return the resolver of a pod; None if its node has not reported it."""
    node = evidence.nodes.get(machine_of(dig(pod, "spec", "nodeName") or "", evidence))
    found = (e for e in items(node, "resolvers") if pod and name_of(pod) in e["pods"])
    return next((each for each in found if pod and each["namespace"] == namespace_of(pod)), None)


def asks(resolver: PodResolver, service: Object) -> bool:
    """Whether a Service is the first name server of a resolver."""
    servers = parse_resolv_conf(resolver["resolv_conf"]).nameservers
    return bool(servers) and servers[0] in items(service, "spec", "clusterIPs")


def _about(kind: FindingKind, pod: Object, cause: str, remedy: str) -> Finding:
    return Finding(kind, Depth.WORKLOAD, cause, remedy, subject("Pod", pod))


def _policy_of(pod: Object) -> str:
    return str(pod["spec"].get("dnsPolicy", "ClusterFirst"))


def _with_spec(pod: Object, spec: Object, evidence: Evidence) -> str:
    """Return the command that changes the workload of a pod, or recreates a pod without one."""
    for owner in items(pod, "metadata", "ownerReferences"):
        kind, name = owner["kind"], owner["name"]
        if kind == "ReplicaSet":
            kind, name = "Deployment", name.rpartition("-")[0]
        if kind in WORKLOADS and (workload := evidence.get(kind, name, namespace_of(pod))):
            patch = server.compact({"spec": {"template": {"spec": spec}}})
            return str(kubectl("patch", workload, kind.lower(), "--type=merge", "-p", patch))
    options = "--dry-run=client", "-o", "json", "--type=merge", "-p", server.compact({"spec": spec})
    return f"{kubectl('patch', pod, 'pod', *options)} | kubectl replace --force -f -"


def _with_source(
    kind: FindingKind, pod: Object, has: str, evidence: Evidence, options: Object | None = None
) -> Finding:
    """Name the setting that gave a pod its resolver; ``options`` would correct its dnsConfig."""
    resolver, cause = resolver_of(pod, evidence), f"Pod {label(pod)} {has}"
    if resolver and resolver["resolv_conf"] != resolver["original"]:
        lines = resolver["original"].splitlines()
        script = "; ".join(shlex.join(("echo", *each.split())) for each in lines)
        command = kubectl("exec", pod, "", "--", "sh", "-c", f"({script}) > /etc/resolv.conf")
        cause += "; its /etc/resolv.conf is not the one that the kubelet wrote"
        return _about(kind, pod, cause, f"Restore the file: {command}")
    variables = {each["name"] for each in items(pod["spec"]["containers"][0], "env")}
    if kind == FindingKind.DNS_SEARCH and (found := variables & {"LOCALDOMAIN", "RES_OPTIONS"}):
        source, remedy = listed(sorted(found)), "Remove that from its environment"
    elif options is not None:
        change = _with_spec(pod, {"dnsConfig": {"options": [*options.values()]}}, evidence)
        source, remedy = "dnsConfig", f"Recreate the pod with other options: {change}"
    else:
        source, remedy = "dnsPolicy None and dnsConfig", _with_cluster_dns(pod, evidence)
    return _about(kind, pod, f"{cause} (set by its {source})", remedy)


def _with_cluster_dns(pod: Object, evidence: Evidence) -> str:
    policy = "ClusterFirstWithHostNet" if pod["spec"].get("hostNetwork") else "ClusterFirst"
    command = _with_spec(pod, {"dnsPolicy": policy}, evidence)
    return f"Recreate the pod with dnsPolicy {policy}: {command}"


def asks_node(pod: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if a pod uses its node's resolver instead of cluster DNS."""
    policy = _policy_of(pod)
    is_on_host = policy == "ClusterFirst" and pod["spec"].get("hostNetwork")
    if policy != "Default" and not is_on_host:
        return None
    cause = f"Pod {label(pod)} has {'hostNetwork with ' if is_on_host else ''}dnsPolicy {policy}"
    so = "it asks the node's resolver instead of cluster DNS, and that knows no Services"
    return causing(_about(FindingKind.DNS_POLICY, pod, cause, _with_cluster_dns(pod, evidence)), so)


def wrong_server(pod: Object, servers: Sequence[str], evidence: Evidence) -> Finding | None:
    """Return a finding if a pod is configured to ask other servers than cluster DNS."""
    address = dig(server.dns_service(evidence), "spec", "clusterIP")
    if asks_node(pod, evidence) or address in servers[:1]:
        return None
    resolver = resolver_of(pod, evidence)
    is_edited = address and resolver and resolver["resolv_conf"] != resolver["original"]
    if _policy_of(pod) != "None" and not is_edited:
        is_gone = servers and server.service_at(servers[0], evidence) is None
        return server.misplaced_service(evidence, servers[0]) if is_gone else None
    asked = f"the name server {servers[0]}" if servers else "no name server"
    has = f"asks {asked}, but cluster DNS is at {address}"
    return _with_source(FindingKind.DNS_SERVER, pod, has, evidence) if address else None


def wrong_search(pod: Object, name: str, full_name: str, evidence: Evidence) -> Finding | None:
    """Return a finding if a pod's resolver does not expand a name to a Service's full name."""
    if (resolver := resolver_of(pod, evidence)) is None:
        return None
    config, name = parse_resolv_conf(resolver["resolv_conf"]), name.lower()
    suffix = full_name.removeprefix(f"{name}.")
    own = {each["name"]: each for each in items(pod, "spec", "dnsConfig", "options")}
    if f"{full_name}." in candidates(name, config, resolver["libc"]):
        if not config.no_aaaa or resolver["libc"] == "musl" or 4 in evidence.versions:
            return None
        has = "has the option no-aaaa, so it never asks for IPv6 addresses"
        options: Object | None = {key: each for key, each in own.items() if key != "no-aaaa"}
    elif suffix == full_name:
        kind = FindingKind.DNS_SEARCH if name.endswith(".") else FindingKind.NAME_DOMAIN
        cause = f"{name} does not exist; the Service's full name is {full_name}"
        cause += ", and search domains do not apply after a final dot" if name.endswith(".") else ""
        return _about(kind, pod, cause, f"Use the name {full_name}")
    elif suffix in config.search:
        has = f"has ndots:{config.ndots}, so its resolver takes {name} for a full name"
        options = own | {"ndots": {"name": "ndots", "value": "5"}}
    else:
        domains = f"only {listed(config.search)}" if config.search else "no domains"
        has, options = f"searches {domains}, so it never asks for {full_name}", None
    return _with_source(FindingKind.DNS_SEARCH, pod, has, evidence, options)


def is_foreign(addresses: Iterable[str], service: Object, evidence: Evidence) -> bool:
    """Whether none of the addresses belongs to a Service or its endpoints."""
    own = {*items(service, "spec", "clusterIPs"), *external_addresses(service)}
    for each in map(evidence.of_version, evidence.versions):
        own |= {end.ip for end in endpoints_of(service, None, each)}
    return own.isdisjoint(addresses)


def shadowed(pod: Object, name: str, service: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if an entry that was added to a pod's hosts file hides a Service."""
    for number, address, entry in items(resolver_of(pod, evidence), "hosts"):
        if entry != name.lower().rstrip(".") or not is_foreign([address], service, evidence):
            continue
        source, aliases = f"line {number} of its /etc/hosts", items(pod, "spec", "hostAliases")
        command = str(kubectl("exec", pod, "", "--", "sed", "-i", f"{number}d", "/etc/hosts"))
        if any(name in items(each, "hostnames") for each in aliases):
            kept = (
                {**e, "hostnames": [n for n in items(e, "hostnames") if n != name]} for e in aliases
            )
            spec = {"hostAliases": [each for each in kept if each["hostnames"]]}
            source, command = "its hostAliases", _with_spec(pod, spec, evidence)
        cause = (
            f"In pod {label(pod)}, {name} is {address} because of {source}, "
            f"which hides Service {label(service)}"
        )
        return _about(FindingKind.HOSTS_SHADOW, pod, cause, f"Remove the entry: {command}")
    return None


def check_clients(evidence: Evidence) -> Iterator[Finding]:
    """Yield the resolvers that miss Services."""
    samples = {namespace_of(each): each for each in evidence.all("Service")}
    for resolver in distinct_resolvers(evidence):
        space = resolver["namespace"]
        if (pod := evidence.get("Pod", resolver["pods"][0], space)) is not None:
            yield from filter(None, _of_resolver(pod, resolver, samples.get(space), evidence))


def _of_resolver(
    pod: Object, resolver: PodResolver, sample: Object | None, evidence: Evidence
) -> Iterator[Finding | None]:
    """Yield what keeps a pod from resolving Services; as a note if its spec asks for that."""
    for _, _, name in resolver["hosts"]:
        meant = names.parse_name(name, namespace_of(pod), evidence)
        if meant and (service := evidence.get("Service", meant.service, meant.namespace)):
            yield shadowed(pod, name, service, evidence)
    if (dns := server.dns_service(evidence)) is None:
        return
    is_edited = resolver["resolv_conf"] != resolver["original"]
    servers = parse_resolv_conf(resolver["resolv_conf"]).nameservers
    if found := asks_node(pod, evidence):
        # Agents of nodes and the DNS pods themselves usually do this.
        is_agent = pod["spec"].get("hostNetwork") and not sample
        if not is_agent and namespace_of(pod) not in (NAMESPACE, metallb.NAMESPACE):
            yield replace(found, is_note=True)
    elif not asks(resolver, dns):
        owner = servers and server.service_at(servers[0], evidence)
        if not (servers and server.may_serve(servers[0], evidence)):
            yield wrong_server(pod, servers, evidence)
        elif not owner and (found := wrong_server(pod, servers, evidence)):
            yield replace(found, is_note=not is_edited)
    else:
        name, space = name_of(sample or dns), namespace_of(sample or dns)
        for each in (name, f"{name}.{space}") if sample else (f"{name}.{space}",):
            if found := wrong_search(pod, each, full_name(name, space), evidence):
                is_chosen = _policy_of(pod) == "None" or each != name
                yield replace(found, is_note=is_chosen and not is_edited)
                return
