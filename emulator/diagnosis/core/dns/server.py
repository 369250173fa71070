"""The state of cluster DNS: its Service, its pods and its Corefile."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, causing
from podwire.emulator.diagnosis.core.objects import listed, ports_of, quoted, selected_pods, subject
from podwire.emulator.diagnosis.core.path import duration
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.diagnosis.core.services.pods import TRANSIENT, is_ready, why_not_ready
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.userland.dns.core.corefile import CorefileError, parse_corefile

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.userland.dns.core.corefile import ServerBlock

NAMESPACE: Final = "kube-system"
DOMAIN: Final = "cluster.local"
PORT: Final = 53
EDIT_COREFILE: Final = f"kubectl -n {NAMESPACE} edit configmap coredns"
RESTART: Final = f"kubectl -n {NAMESPACE} rollout restart deployment coredns"
_COREFILE: Final = Subject("ConfigMap", "coredns", NAMESPACE)
_SERVICE: Final = Subject("Service", "kube-dns", NAMESPACE)
_FORBIDDEN: Final = re.compile(
    r'User \\?"system:serviceaccount:([^"\\]+)\\?" cannot (\w+) resource \\?"(\w+)'
)
_COREFILE_ERROR: Final = re.compile(r"Error during parsing|^plugin/\w+: |Corefile:\d+")


def dns_service(evidence: Evidence) -> Object | None:
    """Return the Service of cluster DNS."""
    return evidence.get("Service", "kube-dns", NAMESPACE)


def service_at(address: str, evidence: Evidence) -> Object | None:
    """Return the Service that has a ClusterIP."""
    services = evidence.all("Service")
    return next((each for each in services if each["spec"].get("clusterIP") == address), None)


def may_serve(address: str, evidence: Evidence) -> bool:
    """Whether a Service with the DNS port, a pod or a gateway has an address."""
    if (service := service_at(address, evidence)) is not None:
        return any(each["port"] == PORT for each in ports_of(service))
    if (owner := evidence.owners.get(address)) is not None:
        return any(each["port"] == PORT for each in owner.namespace["listeners"])
    routes = (each for node in evidence.nodes.values() for each in node["namespaces"][0]["routes"])
    is_gateway = any(each["via"] == address for each in routes)
    return is_gateway or address in evidence.pods_by_address


def not_responding() -> Finding:
    """Return the finding that the DNS pods discard queries."""
    cause = "Cluster DNS does not answer: its pods are ready, but drop every query on port 53"
    remedy = f"Restore it: {suggest('heal', 'dns')}"
    return Finding(FindingKind.DNS_DOWN, Depth.DAEMON, cause, remedy, _SERVICE)


def slow(delay_s: float) -> Finding:
    """Return the finding that the DNS pods delay their responses."""
    cause = f"Cluster DNS is slow: it delays each response by {duration(delay_s)}"
    remedy = f"End the delay: {suggest('heal')}"
    return Finding(FindingKind.DNS_SLOW, Depth.DAEMON, cause, remedy, _SERVICE)


def why_down(service: Object, evidence: Evidence) -> Finding | None:
    """Return the reason why no pod serves a DNS Service; None if one does."""
    found = why_no_endpoints(service, evidence)
    if found is None:
        return None
    known = next(_logged_problems(service, evidence), None)
    if known is not None:
        return known
    return replace(
        found,
        cause=f"Cluster DNS has no ready pod: {found.problem}",
        consequence="",
        effects=("Names do not resolve in pods",),
        depth=min(found.depth, Depth.WORKLOAD),
    )


def _logged_problems(service: Object, evidence: Evidence) -> Iterator[Finding]:
    """Yield the causes that the logs of unready pods show."""
    pods = selected_pods(service, evidence)
    so = "" if any(map(is_ready, pods)) else "cluster DNS has no ready pod"
    for pod in pods:
        if not is_ready(pod) and (found := _logged_problem(pod, evidence)):
            yield causing(found, so)


def _logged_problem(pod: Object, evidence: Evidence) -> Finding | None:
    log = evidence.dns_logs.get(name_of(pod), "")
    if "plugin/loop: Loop" in log:
        to = f" ('forward' names {listed(targets)})" if (targets := upstreams(evidence)) else ""
        cause = f"CoreDNS crashes in a loop because it forwards queries to itself{to}"
        remedy = f"Forward to a real upstream server, such as /etc/resolv.conf: {EDIT_COREFILE}"
        return Finding(FindingKind.DNS_LOOP, Depth.CONFIGURATION, cause, remedy, _COREFILE)
    if errors := [line for line in log.splitlines() if _COREFILE_ERROR.search(line)]:
        cause = f"CoreDNS rejects its Corefile ({quoted(errors[-1])})"
        remedy = f"Correct the Corefile: {EDIT_COREFILE}"
        return Finding(FindingKind.DNS_COREFILE, Depth.CONFIGURATION, cause, remedy, _COREFILE)
    if not (denials := _FORBIDDEN.findall(log)):
        return None
    account, resources = denials[-1][0], listed(sorted(resource for _, _, resource in denials))
    cause = f"CoreDNS is not ready: RBAC forbids its service account {account} to list {resources}"
    bind = Command(
        "kubectl create clusterrolebinding system:coredns",
        ("--clusterrole=system:coredns", f"--serviceaccount={account}"),
    )
    remedy, about = (
        f"Restore the ClusterRole system:coredns and its binding: {bind}",
        subject("Pod", pod),
    )
    return Finding(FindingKind.DNS_FORBIDDEN, Depth.CONFIGURATION, cause, remedy, about)


def _no_file(path: str) -> str:
    raise FileNotFoundError(path)


def _blocks(evidence: Evidence) -> list[ServerBlock] | None:
    """Return the Corefile's server blocks; None unless the ConfigMap alone determines them."""
    text = dig(evidence.get("ConfigMap", "coredns", NAMESPACE), "data", "Corefile")
    if not text or re.search(r"^\s*import\s|\{[$%]", text, re.MULTILINE):
        return None
    try:
        return parse_corefile(
            text, "Corefile", env={}, read=_no_file, listdir=lambda _: [], log=lambda _: None
        )
    except CorefileError:
        return None


def upstreams(evidence: Evidence, name: str = "") -> list[str]:
    """Return where the Corefile forwards queries for a name, or for any name."""
    blocks = _blocks(evidence) or []
    if name:
        zones = [zone for each in blocks for zone in each.zones if _is_under(name, zone)]
        blocks = [each for each in blocks if max(zones, key=len, default="") in each.zones]
    forwards = (e.args for block in blocks for e in block.directives if e.name == "forward")
    applying = (args for args in forwards if args and (not name or _is_under(name, args[0])))
    return [server for args in applying for server in args[1:]]


def has_no_upstream(evidence: Evidence, name: str) -> bool:
    """Whether the Corefile is known to forward no queries for a name."""
    return _blocks(evidence) is not None and not upstreams(evidence, name)


def _is_under(name: str, zone: str) -> bool:
    zone = zone.lower().strip(".")
    return not zone or f".{name.lower().strip('.')}".endswith(f".{zone}")


def wrong_zone(evidence: Evidence, namespace: str = "") -> Finding | None:
    """Return a finding if the Corefile does not serve the cluster's domain or a namespace."""
    blocks = _blocks(evidence)
    rewrites = (each for b in blocks or () for each in b.directives if each.name == "rewrite")
    # A rewrite may map the domain to the zone.
    if blocks is None or any(DOMAIN in " ".join(each.args) for each in rewrites):
        return None
    plugins = [(b, each) for b in blocks for each in b.directives if each.name == "kubernetes"]
    zones = [zone.strip(".") for block, each in plugins for zone in each.args or block.zones]
    lines = (line.words for _, each in plugins for line in each.block)
    limits = [
        word.text for option, *words in lines if option.text == "namespaces" for word in words
    ]
    so = ""
    if not plugins:
        cause, so = "The Corefile has no kubernetes plugin", f"CoreDNS knows no names in {DOMAIN}"
        remedy = f"Add 'kubernetes {DOMAIN} in-addr.arpa ip6.arpa'"
    elif DOMAIN not in zones:
        served = listed(zone or "." for zone in zones if not zone.endswith(".arpa"))
        cause = f"CoreDNS serves Services in {served or 'no domain'}, but pods search {DOMAIN}"
        remedy = f"Give the Corefile's kubernetes plugin the zone {DOMAIN}"
    elif namespace and limits and namespace not in limits:
        cause = f"CoreDNS serves only the namespaces {listed(limits)}, not {namespace}"
        remedy = f"Add {namespace} to 'namespaces' in the Corefile"
    else:
        return None
    remedy += f": {EDIT_COREFILE}"
    return causing(Finding(FindingKind.DNS_ZONE, Depth.CONFIGURATION, cause, remedy, _COREFILE), so)


def missing_service(address: str = "") -> Finding:
    """Return the finding that the Service of cluster DNS was deleted."""
    cause = f"Service {NAMESPACE}/kube-dns does not exist"
    so, cluster_ip = "nothing answers the queries of pods", "its old ClusterIP"
    if address:
        so, cluster_ip = f"{so} at {address}", f"the ClusterIP {address}"
    remedy = (
        f"Create it again with {cluster_ip}, the selector k8s-app=kube-dns, and port 53 for UDP "
        "and TCP"
    )
    found = Finding(FindingKind.DNS_SERVICE_MISSING, Depth.CONFIGURATION, cause, remedy, _SERVICE)
    return causing(found, so)


def check_server(evidence: Evidence) -> Iterator[Finding]:
    """Yield the problems of cluster DNS."""
    service = dns_service(evidence)
    if service is None:
        services = evidence.all("Service")
        is_replaced = any(port["port"] == PORT for each in services for port in ports_of(each))
        if evidence.get("Deployment", "coredns", NAMESPACE) and not is_replaced:
            yield missing_service()
        return
    ports = [each["dns_port"] for each in evidence.nodes.values()]
    if any(each["loss"] for each in ports):
        yield not_responding()
    elif delay_s := max((each["delay_s"] for each in ports), default=0.0):
        yield slow(delay_s)
    pods = selected_pods(service, evidence)
    reasons = filter(None, (why_not_ready(each, evidence) for each in pods))
    found = why_down(service, evidence) or next(_logged_problems(service, evidence), None)
    found = found or next((each for each in reasons if each.kind not in TRANSIENT), None)
    if found is not None and found.kind not in (*TRANSIENT, FindingKind.ENDPOINTS_STALE):
        yield found
    volumes = (each for pod in pods for each in items(pod, "spec", "volumes"))
    uses_corefile = any(dig(each, "configMap", "name") == _COREFILE.name for each in volumes)
    if uses_corefile and (zone := wrong_zone(evidence)):
        yield zone
