"""The state of cluster DNS: its Service, pods and Corefile, compared with those installed."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.controllers.clusterdns.core import NAMESPACE, installed
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, causing
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    kubectl,
    label,
    listed,
    ports_of,
    protocol_of,
    selected_pods,
    subject,
)
from podwire.emulator.diagnosis.core.path import duration
from podwire.emulator.diagnosis.core.reasons import finding_of
from podwire.emulator.diagnosis.core.services.addresses import services_at
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.diagnosis.core.services.pods import TRANSIENT, is_ready, why_not_ready
from podwire.emulator.diagnosis.core.services.sockets import is_closed
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsReview

PORT: Final = 53
SHOW_COREFILE: Final = f"kubectl -n {NAMESPACE} get configmap coredns -o yaml"
RESTART: Final = f"kubectl -n {NAMESPACE} rollout restart deployment coredns"
COREFILE: Final = Subject("ConfigMap", "coredns", NAMESPACE)
_SERVICE: Final = Subject("Service", "kube-dns", NAMESPACE)
_FORBIDDEN: Final = re.compile(
    r'User \\?"system:serviceaccount:([^"\\]+)\\?" cannot (\w+) resource \\?"(\w+)'
)
_COREFILE_ERROR: Final = re.compile(r"Error during parsing|^plugin/\w+: |Corefile:\d+|loop: Loop")
_PASSING: Final = (*TRANSIENT, FindingKind.ENDPOINTS_STALE)
_POD: Final = "Deployment/spec/template/spec"
_MAIN: Final = f"{_POD}/containers/0"
_START: Final = (f"{_MAIN}/command", f"{_MAIN}/args", f"{_MAIN}/volumeMounts", f"{_POD}/volumes")
_PROBES: Final = (f"{_MAIN}/readinessProbe/httpGet", f"{_MAIN}/livenessProbe/httpGet")
_PORTS: Final = ("Service/spec/ports",)
# The fields that can cause each kind of failure; a difference in any other one is a customization.
_SUSPECTS: Final = {
    FindingKind.SELECTOR_MISMATCH: ("Service/spec/selector", "Deployment/spec"),
    FindingKind.NO_SELECTOR: ("Service/spec/selector",),
    FindingKind.SERVICE_PORT: _PORTS,
    FindingKind.TARGET_PORT: _PORTS,
    FindingKind.TARGET_PORT_NAME: _PORTS,
    FindingKind.PODS_NOT_CREATED: (f"{_POD}/serviceAccountName", f"{_POD}/priorityClassName"),
    FindingKind.POD_UNSCHEDULABLE: (f"{_POD}/nodeSelector", f"{_POD}/affinity"),
    FindingKind.POD_IMAGE: (f"{_MAIN}/image",),
    FindingKind.POD_VOLUME: (f"{_POD}/volumes", "ConfigMap/kind"),
    FindingKind.POD_CRASH: (*_START, *_PROBES, f"{_MAIN}/image"),
    FindingKind.POD_PROBE: (*_PROBES, *_START),
    FindingKind.DNS_COREFILE: _START,
    FindingKind.DNS_ANSWER: _START,
    FindingKind.DNS_FORBIDDEN: (f"{_POD}/serviceAccountName",),
}


def dns_service(evidence: Evidence) -> Object | None:
    """Return the Service of cluster DNS."""
    return evidence.get("Service", "kube-dns", NAMESPACE)


def service_at(address: str, evidence: Evidence) -> Object | None:
    """Return the Service that has a ClusterIP."""
    services = services_at(address, evidence)
    return next((each for each in services if each["spec"].get("clusterIP") == address), None)


def may_serve(address: str, evidence: Evidence) -> bool:
    """Whether a Service with the DNS port, a pod or a gateway has an address."""
    if (service := service_at(address, evidence)) is not None:
        return any(each["port"] == PORT for each in ports_of(service))
    if (owner := evidence.owners.get(address)) is not None:
        return any(each["port"] == PORT for each in owner.namespace["listeners"])
    return is_gateway(address, evidence) or address in evidence.pods_by_address


def is_gateway(address: str, evidence: Evidence) -> bool:
    """Whether an address is that of a gateway, which is the nodes' name server."""
    routes = (each for node in evidence.nodes.values() for each in node["namespaces"][0]["routes"])
    return any(each["via"] == address for each in routes)


def not_responding() -> Finding:
    """Return the finding that the DNS pods discard queries."""
    cause = "Cluster DNS does not answer: its pods are ready, but drop every query on port 53"
    remedy = f"Restore it: {suggest('heal', 'dns')}"
    return Finding(FindingKind.DNS_DOWN, Depth.DAEMON, cause, remedy, _SERVICE)


def injected_fault(evidence: Evidence) -> Finding | None:
    """Return a finding if the DNS pods discard queries, or delay their responses."""
    ports = [each["dns_port"] for each in evidence.nodes.values()]
    if any(each["loss"] for each in ports):
        return not_responding()
    delay_s = max((each["delay_s"] for each in ports), default=0.0)
    cause = f"Cluster DNS is slow: it delays each response by {duration(delay_s)}"
    remedy = f"End the delay: {suggest('heal')}"
    return Finding(FindingKind.DNS_SLOW, Depth.DAEMON, cause, remedy, _SERVICE) if delay_s else None


def why_down(service: Object, evidence: Evidence) -> Finding | None:
    """Return the reason why no pod serves a DNS Service; None if one does."""
    port = next(
        (p for p in ports_of(service) if (p["port"], protocol_of(p)) == (PORT, "udp")), None
    )
    if port is None:
        cause = f"The queries of pods find no UDP port {PORT} in Service {label(service)}"
        found = about_service(FindingKind.SERVICE_PORT, service, cause, "Add the port")
        return _explained(found, service, evidence)
    if (reason := why_no_endpoints(service, evidence, port)) is None:
        ends = endpoints_of(service, port, evidence)
        if not all(is_closed(each.ip, each.port, "udp", evidence) for each in ends):
            return None
        cause = "No pod that cluster DNS selects listens for queries"
        found = about_service(FindingKind.SELECTOR_MISMATCH, service, cause, "")
        # With the installed selector, the pods' reviews have the reason.
        return changed if (changed := restored(found, evidence)) != found else None
    found = replace(
        reason,
        cause=f"Cluster DNS has no ready pod: {reason.problem}",
        consequence="",
        effects=("Names do not resolve in pods",),
        depth=min(reason.depth, Depth.WORKLOAD),
    )
    return _explained(found, service, evidence)


def _explained(found: Finding, service: Object, evidence: Evidence) -> Finding:
    """Replace the failure of a DNS pod or its Service with what causes it, if that is known."""
    is_failing = found.subject.kind == "Pod" and found.kind not in TRANSIENT
    known = why_wrong(evidence.dns_reviews, evidence, is_latent=True) if is_failing else None
    pods = selected_pods(service, evidence)
    logged = next(filter(None, (_logged(e, evidence) for e in pods if not is_ready(e))), None)
    so = "" if any(map(is_ready, pods)) else "cluster DNS has no ready pod"
    return known or restored(causing(logged, so) if logged else found, evidence)


def why_wrong(
    reviews: Mapping[str, DnsReview], evidence: Evidence, *, is_latent: bool = False
) -> Finding | None:
    """Return why a replica answers wrongly; with ``is_latent``, also why it would after a start."""
    for name, review in sorted(reviews.items(), key=lambda each: not each[1]["is_in_effect"]):
        reason, pod = review["reason"], evidence.get("Pod", name, NAMESPACE)
        if reason is None or pod is None or not (is_latent or review["is_in_effect"]):
            continue
        found = finding_of("", reason)
        if found.subject.kind != "Service":
            return found if found.subject.kind == "ConfigMap" else restored(found, evidence)
        # A replica lags briefly after each change of a Service, so this must be seen twice.
        if is_ready(pod):
            return replace(found, depth=Depth.WORKLOAD, effects=(f"Pod {label(pod)} is affected",))
    return None


def _logged(pod: Object, evidence: Evidence) -> Finding | None:
    """Read the log of a pod; only that of a real CoreDNS has more than its review."""
    log = evidence.dns_logs.get(name_of(pod), "")
    if errors := [line for line in log.splitlines() if _COREFILE_ERROR.search(line)]:
        kind = FindingKind.DNS_LOOP if "plugin/loop" in errors[-1] else FindingKind.DNS_COREFILE
        cause = f"CoreDNS rejects its Corefile ({quoted(errors[-1])})"
        return Finding(kind, Depth.CONFIGURATION, cause, f"Correct it: {SHOW_COREFILE}", COREFILE)
    if not (denials := _FORBIDDEN.findall(log)):
        return None
    account, resources = denials[-1][0], listed(sorted(resource for _, _, resource in denials))
    cause = (
        f"CoreDNS is not ready: RBAC forbids its service account {account} to list {resources}, "
        "which the ClusterRole and ClusterRoleBinding system:coredns should allow"
    )
    remedy = f"Restore them: {recreate('apply', 'ClusterRole', 'ClusterRoleBinding')} && {RESTART}"
    about = subject("Pod", pod)
    return Finding(FindingKind.DNS_FORBIDDEN, Depth.CONFIGURATION, cause, remedy, about)


def misplaced_service(evidence: Evidence, address: str) -> Finding:
    """Return the finding that the Service of cluster DNS is not where the kubelets expect it."""
    kind, problem, verb = FindingKind.DNS_SERVICE_MISSING, "does not exist", "create"
    if service := dns_service(evidence):
        kind, verb = FindingKind.DNS_SERVER, "replace --force"
        problem = f"has the clusterIP {service['spec'].get('clusterIP')}"
    remedy = f"Create it again: {recreate(verb, 'Service', address=address)}"
    cause = f"Service {NAMESPACE}/kube-dns {problem}"
    found = Finding(kind, Depth.CONFIGURATION, cause, remedy, _SERVICE)
    return causing(found, f"nothing answers the queries of pods at {address}")


def check_server(evidence: Evidence) -> Iterator[Finding]:
    """Yield the problems of cluster DNS."""
    service, services = dns_service(evidence), evidence.all("Service")
    address = format_ip(Prefix.parse_any(evidence.service_cidr).host(10)) if services else ""
    if address and service_at(address, evidence) is None:
        is_replaced = any(port["port"] == PORT for each in services for port in ports_of(each))
        if evidence.get("Deployment", "coredns", NAMESPACE) and (service or not is_replaced):
            yield misplaced_service(evidence, address)
    if service is None:
        return
    yield from filter(None, [injected_fault(evidence)])
    reasons = filter(None, (why_not_ready(p, evidence) for p in selected_pods(service, evidence)))
    explained = (_explained(each, service, evidence) for each in reasons)
    wrong = why_wrong(evidence.dns_reviews, evidence, is_latent=True)
    found = filter(None, (why_down(service, evidence), *explained, wrong))
    yield from islice((each for each in found if each.kind not in _PASSING), 1)


def recreate(verb: str, *kinds: str, address: str = "") -> str:
    """Return the command that passes installed objects to ``kubectl VERB``."""
    objects = [each.obj for each in installed(address) if each.obj["kind"] in kinds]
    text = compact({"apiVersion": "v1", "kind": "List", "items": objects})
    return f"{Command('echo', (text,))} | kubectl {verb} -f -"


def restored(found: Finding, evidence: Evidence) -> Finding:
    """Add to a failure the changed field that can cause it, and the command that restores it."""
    originals = {each.obj["kind"]: each.obj for each in installed("")}
    service = evidence.get("Service", "kube-dns", NAMESPACE)
    is_installed = dig(service, "metadata", "labels", "kubernetes.io/name") == "CoreDNS"
    for kind, *path in (e.split("/") for e in _SUSPECTS.get(found.kind, ()) if is_installed):
        original = originals[kind]
        present = evidence.get(kind, name_of(original), namespace_of(original))
        wanted, value = _at(original, path), _at(present, path)
        if present is None:
            problem, command = "does not exist", recreate("create", kind)
        elif path[1:] and not _includes(value, wanted):
            problem = f"has {'.'.join(path)}: {quoted(compact(value))}"
            op = {"op": "add", "value": wanted} if wanted else {"op": "remove"}
            patch = compact([{**op, "path": f"/{'/'.join(path)}"}])
            command = str(kubectl("patch", present, kind.lower(), "--type=json", "-p", patch))
        else:
            continue
        cause = f"{found.cause}; {kind} {label(original)} {problem}"
        return replace(found, cause=cause, problem="", remedy=f"Restore it: {command}")
    return found


def compact(value: Any) -> str:
    """Return JSON without spaces."""
    return json.dumps(value, separators=(",", ":"))


def _at(value: Any, path: list[str]) -> Any:
    for key in path:
        value = value[int(key)] if isinstance(value, list) else (value or {}).get(key)
    return value


def _includes(value: Any, wanted: Any, *, is_item: bool = False) -> bool:
    """Whether a value is the wanted one; the API server adds defaults to the items of lists."""
    if isinstance(wanted, list) and isinstance(wanted[0], dict):
        return all(any(_includes(e, item, is_item=True) for e in value or ()) for item in wanted)
    if is_item and isinstance(wanted, dict):
        return all(_includes(dig(value, key), each, is_item=True) for key, each in wanted.items())
    return bool(value == wanted)
