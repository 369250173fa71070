"""Finds the settings of a pod that keep it from resolving the names of Services."""

from __future__ import annotations

import shlex
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.dns import names, server
from podwire.emulator.diagnosis.core.dns.installed import compact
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
            patch = compact({"spec": {"template": {"spec": spec}}})
            return str(kubectl("patch", workload, kind.lower(), "--type=merge", "-p", patch))
    options = "--dry-run=client", "-o", "json", "--type=merge", "-p", compact({"spec": spec})
    return f"{kubectl('patch', pod, 'pod', *options)} | kubectl replace --force -f -"


def _with_cluster_dns(pod: Object, evidence: Evidence) -> str:
    policy = "ClusterFirstWithHostNet" if pod["spec"].get("hostNetwork") else "ClusterFirst"
    command = _with_spec(pod, {"dnsPolicy": policy}, evidence)
    return f"the pod with dnsPolicy {policy}: {command}"


def _edit(kind: FindingKind, pod: Object, cause: str, evidence: Evidence) -> Finding | None:
    """Return a finding if a pod's resolv.conf is not the one that the kubelet wrote."""
    resolver = resolver_of(pod, evidence)
    if resolver is None or resolver["resolv_conf"] == resolver["original"]:
        return None
    lines = resolver["original"].splitlines()
    script = "; ".join(shlex.join(("echo", *each.split())) for each in lines)
    command = kubectl("exec", pod, "", "--", "sh", "-c", f"({script}) > /etc/resolv.conf")
    cause += "; its /etc/resolv.conf is not the one that the kubelet wrote"
    return _about(kind, pod, cause, f"Restore the file: {command}")


def asks_node(pod: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if a pod uses its node's resolver instead of cluster DNS."""
    policy = _policy_of(pod)
    if policy == "Default":
        why = "dnsPolicy Default"
    elif policy == "ClusterFirst" and pod["spec"].get("hostNetwork"):
        why = "hostNetwork with dnsPolicy ClusterFirst"
    else:
        return None
    so = "it asks the node's resolver instead of cluster DNS, and that knows no Services"
    remedy = f"Recreate {_with_cluster_dns(pod, evidence)}"
    return causing(_about(FindingKind.DNS_POLICY, pod, f"Pod {label(pod)} has {why}", remedy), so)


def wrong_server(pod: Object, servers: Sequence[str], evidence: Evidence) -> Finding | None:
    """Return a finding if a pod is configured to ask other servers than cluster DNS."""
    address = dig(server.dns_service(evidence), "spec", "clusterIP")
    if asks_node(pod, evidence) or address in servers[:1]:
        return None
    asked = f"the name server {servers[0]}" if servers else "no name server"
    cause = f"Pod {label(pod)} asks {asked}, but cluster DNS is at {address}"
    if address and (found := _edit(FindingKind.DNS_SERVER, pod, cause, evidence)):
        return found
    if _policy_of(pod) != "None":
        is_gone = servers and server.service_at(servers[0], evidence) is None
        return server.misplaced_service(evidence, servers[0]) if is_gone else None
    cause += "; it has dnsPolicy None, and these nameservers in its dnsConfig"
    remedy = f"Recreate {_with_cluster_dns(pod, evidence)}"
    return _about(FindingKind.DNS_SERVER, pod, cause, remedy) if address else None


def wrong_search(pod: Object, name: str, full_name: str, evidence: Evidence) -> Finding | None:
    """Return a finding if a pod's resolver does not expand a name to a Service's full name."""
    resolver, name = resolver_of(pod, evidence), name.lower()
    if resolver is None:
        return None
    config, use = parse_resolv_conf(resolver["resolv_conf"]), f"Use the name {full_name}"
    suffix, own = full_name.removeprefix(f"{name.rstrip('.')}."), dig(pod, "spec", "dnsConfig")
    options = {each["name"]: each for each in items(own, "options")}
    change: list[Object] | None = None
    if f"{full_name}." in candidates(name, config, resolver["libc"]):
        if not config.no_aaaa or resolver["libc"] == "musl" or 4 in evidence.versions:
            return None
        has = "has the option no-aaaa, so it never asks for IPv6 addresses"
        change = [each for key, each in options.items() if key != "no-aaaa"]
    elif name.endswith("."):
        cause = f"{name} ends with a dot, so the search domains of {label(pod)} do not apply"
        return _about(FindingKind.DNS_SEARCH, pod, cause, f"{use}, or omit the dot")
    elif suffix == full_name:
        cause = f"{name} does not exist; the Service's full name is {full_name}"
        return _about(FindingKind.NAME_DOMAIN, pod, cause, use)
    elif suffix in config.search:
        has = f"has ndots:{config.ndots}, so its resolver takes {name} for a full name"
        change = [*(options | {"ndots": {"name": "ndots", "value": "5"}}).values()]
    else:
        domains = f"only {listed(config.search)}" if config.search else "no domains"
        has = f"searches {domains}, so it never asks for {full_name}"
    cause, remedy = f"Pod {label(pod)} {has}", f"Recreate {_with_cluster_dns(pod, evidence)}"
    if found := _edit(FindingKind.DNS_SEARCH, pod, cause, evidence):
        return found
    variables = {each["name"] for each in items(pod["spec"]["containers"][0], "env")}
    if overrides := sorted(variables & {"LOCALDOMAIN", "RES_OPTIONS"}):
        source, remedy = listed(overrides), f"{use}, or change its environment"
    elif change is not None:
        command = _with_spec(pod, {"dnsConfig": {"options": change}}, evidence)
        source, remedy = "dnsConfig", f"Recreate the pod with other options: {command}"
    else:
        source = "dnsPolicy None and dnsConfig"
    return _about(FindingKind.DNS_SEARCH, pod, f"{cause} (set by its {source})", remedy)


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
        if not is_agent and namespace_of(pod) != server.NAMESPACE:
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
