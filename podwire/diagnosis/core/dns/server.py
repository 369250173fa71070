"""Explains why cluster DNS is down, slow, or gives wrong answers.

Besides the Service kube-dns and its pods, the evidence has two sources:

- A *review* is what an emulated CoreDNS pod finds when it computes its answers for all Services,
  without a query.  It has a ``reason`` if something is wrong with the pod or its Corefile.
- The *log* of a pod that is not ready is all that a real CoreDNS provides.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.diagnosis.core.dns.installation import recreate, with_changed_field
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    about_machine,
    causing,
)
from podwire.diagnosis.core.model.obstacle import on_node
from podwire.diagnosis.core.packets.step_texts import duration
from podwire.diagnosis.core.reasons import finding_of
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.diagnosis.core.services.pods import PASSING, TRANSIENT, is_ready, why_not_ready
from podwire.diagnosis.core.services.sockets import is_closed
from podwire.diagnosis.core.views.objects import (
    about_service,
    endpoints_of,
    label,
    listed,
    machine_of,
    ports_of,
    protocol_of,
    selected_pods,
    subject,
)
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsReview

PORT: Final = 53
SHOW_COREFILE: Final = f"kubectl -n {NAMESPACE} get configmap coredns -o yaml"
_RESTART: Final = f"kubectl -n {NAMESPACE} rollout restart deployment coredns"
_COREFILE: Final = Subject("ConfigMap", "coredns", NAMESPACE)
_SERVICE: Final = Subject("Service", "kube-dns", NAMESPACE)
# As with kubeadm, the kubelets send pods to this address of the Service range: 10.96.0.10.
_ADDRESS_INDEX: Final = 10
# Lines in the log of CoreDNS.  The quotes may be escaped.
_FORBIDDEN: Final = re.compile(
    r'User \\?"system:serviceaccount:(?P<account>[^"\\]+)\\?" '
    r'cannot \w+ resource \\?"(?P<resource>\w+)'
)
_COREFILE_ERROR: Final = re.compile(r"Error during parsing|^plugin/\w+: |Corefile:\d+|loop: Loop")
_NO_UPSTREAM: Final = re.compile(r"plugin/forward: no (valid upstream addresses|nameservers) found")


def dns_service(evidence: Evidence) -> Object | None:
    """Return the Service of cluster DNS."""
    return evidence.get(*_SERVICE)


def service_at(address: str, evidence: Evidence) -> Object | None:
    """Return the Service that has an address as its ClusterIP."""
    for service in services_at(address, evidence):
        if service["spec"].get("clusterIP") == address:
            return service
    return None


def _has_dns_port(service: Object) -> bool:
    return any(port["port"] == PORT for port in ports_of(service))


def may_serve(address: str, evidence: Evidence) -> bool:
    """Return whether a name server may be at an address, judging by what has that address."""
    if service := service_at(address, evidence):
        return _has_dns_port(service)
    if owner := evidence.owners.get(address):
        return any(listener["port"] == PORT for listener in owner.namespace["listeners"])
    # The sockets of a gateway, and of a pod whose node has not responded, are unknown.
    return is_gateway(address, evidence) or address in evidence.pods_by_address


def is_gateway(address: str, evidence: Evidence) -> bool:
    """Return whether an address is a next hop of a node; nodes use theirs as the name server."""
    for node in evidence.nodes.values():
        root_namespace = node["namespaces"][0]
        if any(route["via"] == address for route in root_namespace["routes"]):
            return True
    return False


def not_responding() -> Finding:
    """Return the finding that an injected fault makes the DNS pods discard queries."""
    cause = "Cluster DNS does not answer: its pods are ready, but drop every query on port 53"
    remedy = Remedy("Restore it", suggest("heal", "dns"))
    return Finding(FindingKind.DNS_DOWN, Depth.DAEMON, cause, remedy, _SERVICE)


def injected_fault(evidence: Evidence) -> Finding | None:
    """Return a finding if the DNS pods discard queries, or delay their responses."""
    impairments = [node["dns_port"] for node in evidence.nodes.values()]
    if any(impairment["loss"] for impairment in impairments):
        return not_responding()
    delay_s = max((impairment["delay_s"] for impairment in impairments), default=0.0)
    if not delay_s:
        return None
    cause = f"Cluster DNS is slow: it delays each response by {duration(delay_s)}"
    remedy = Remedy("End the delay", suggest("heal"))
    return Finding(FindingKind.DNS_SLOW, Depth.DAEMON, cause, remedy, _SERVICE)


def why_down(service: Object, evidence: Evidence) -> Finding | None:
    """Return the reason why no pod serves a DNS Service; None if one does."""
    ports = (each for each in ports_of(service) if protocol_of(each) == "udp")
    port = next((each for each in ports if each["port"] == PORT), None)
    if port is None:
        cause = f"The queries of pods find no UDP port {PORT} in Service {label(service)}"
        no_port = about_service(FindingKind.SERVICE_PORT, service, cause, "Add the port")
        return _root_cause(no_port, service, evidence)

    if reason := why_no_endpoints(service, evidence, port):
        no_pod = replace(
            reason,
            cause=f"Cluster DNS has no ready pod: {reason.problem}",
            consequence="",
            effects=("Names do not resolve in pods",),
            depth=min(reason.depth, Depth.WORKLOAD),
        )
        return _root_cause(no_pod, service, evidence)

    for endpoint in endpoints_of(service, port, evidence):
        if not is_closed(endpoint.ip, endpoint.port, "udp", evidence):
            return None
    cause = "No pod that cluster DNS selects listens for queries"
    wrong_pods = about_service(FindingKind.SELECTOR_MISMATCH, service, cause, remedy="")
    # If the selector is unchanged, these are the right pods, and their reviews have the reason.
    return with_changed_field(wrong_pods, evidence)


def _root_cause(failure: Finding, service: Object, evidence: Evidence) -> Finding:
    """Replace the failure of a DNS pod or its Service with what causes it, if that is known."""
    is_failing_pod = failure.subject.kind == "Pod" and failure.kind not in TRANSIENT
    if is_failing_pod and (reviewed := why_wrong(evidence.dns_reviews, evidence, is_latent=True)):
        return reviewed
    failure = _logged_failure(service, evidence) or failure
    return with_changed_field(failure, evidence) or failure


def why_wrong(
    reviews: Mapping[str, DnsReview], evidence: Evidence, *, is_latent: bool = False
) -> Finding | None:
    """Return why a DNS pod gives wrong answers, from the reviews by the pods' names.

    With ``is_latent``, also return a mistake that is not in effect yet, such as a Corefile that the
    pod has not loaded.
    """
    names = [name for name, review in reviews.items() if review["is_in_effect"]]
    if is_latent:
        names += [name for name, review in reviews.items() if not review["is_in_effect"]]
    for name in names:
        reason = reviews[name]["reason"]
        pod = evidence.get("Pod", name, NAMESPACE)
        if reason is None or pod is None:
            continue
        if of_node := _missing_name_server(reason.cause, pod, evidence):
            return of_node
        finding = finding_of(node="", reason=reason)
        if finding.subject.kind == "ConfigMap":
            return finding
        if finding.subject.kind != "Service":
            return with_changed_field(finding, evidence) or finding
        # The pod's answer for a Service is outdated.  That is briefly so after each change of the
        # Service, and ``diagnose`` reports a finding of this depth only if it sees it twice.
        if is_ready(pod):
            effect = f"Pod {label(pod)} is affected"
            return replace(finding, depth=Depth.WORKLOAD, effects=(effect,))
    return None


def _logged_failure(service: Object, evidence: Evidence) -> Finding | None:
    """Return the first failure in the log of a DNS pod that is not ready."""
    pods = selected_pods(service, evidence)
    for pod in pods:
        if is_ready(pod):
            continue
        log = evidence.dns_logs.get(name_of(pod), "")
        if of_node := _missing_name_server(log, pod, evidence):
            return of_node
        finding = _corefile_error(log) or _missing_permissions(log, pod)
        if finding is None:
            continue
        if any(map(is_ready, pods)):
            return finding
        return causing(finding, "cluster DNS has no ready pod")
    return None


def _missing_name_server(error: str, pod: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if CoreDNS's error is due to the resolv.conf that it gets from its node."""
    node = machine_of(pod["spec"].get("nodeName", ""), evidence)
    address = evidence.nodes[node]["missing_name_server"] if node in evidence.nodes else None
    if not address or not _NO_UPSTREAM.search(error):
        return None
    write = on_node(node, [("sh", "-c", f"echo nameserver {address} > /etc/resolv.conf")])
    return about_machine(
        FindingKind.DNS_COREFILE,
        Depth.CONFIGURATION,
        node,
        problem=f"/etc/resolv.conf on {node} has no name server",
        so="CoreDNS, which forwards to that file's servers, cannot start there",
        remedy=Remedy("Restore the file, and restart CoreDNS", write, _RESTART),
    )


def _corefile_error(log: str) -> Finding | None:
    """Return the last error about the Corefile in a log."""
    errors = list(filter(_COREFILE_ERROR.search, log.splitlines()))
    if not errors:
        return None
    error = errors[-1]
    kind = FindingKind.DNS_LOOP if "plugin/loop" in error else FindingKind.DNS_COREFILE
    cause = f"CoreDNS rejects its Corefile ({quoted(error)})"
    return Finding(kind, Depth.CONFIGURATION, cause, Remedy("Correct it", SHOW_COREFILE), _COREFILE)


def _missing_permissions(log: str, pod: Object) -> Finding | None:
    """Return a finding if a pod's log shows that the API server forbids its requests."""
    denials = list(_FORBIDDEN.finditer(log))
    if not denials:
        return None
    account = denials[-1]["account"]
    resources = listed(sorted(denial["resource"] for denial in denials))
    cause = (
        f"CoreDNS is not ready: RBAC forbids its service account {account} to list {resources}, "
        "which the ClusterRole and ClusterRoleBinding system:coredns should allow"
    )
    remedy = Remedy(
        "Restore them", recreate("apply", "ClusterRole", "ClusterRoleBinding"), _RESTART
    )
    about = subject("Pod", pod)
    return Finding(FindingKind.DNS_FORBIDDEN, Depth.CONFIGURATION, cause, remedy, about)


def misplaced_service(evidence: Evidence, address: str) -> Finding:
    """Return the finding that the Service of cluster DNS is not at the address that pods use."""
    if service := dns_service(evidence):
        kind = FindingKind.DNS_SERVER
        predicate = f"has the clusterIP {service['spec'].get('clusterIP')}"
        # A ClusterIP cannot be changed.
        verb = "replace --force"
    else:
        kind = FindingKind.DNS_SERVICE_MISSING
        predicate = "does not exist"
        verb = "create"
    cause = f"Service {NAMESPACE}/kube-dns {predicate}"
    remedy = Remedy("Create it again", recreate(verb, "Service", address=address))
    finding = Finding(kind, Depth.CONFIGURATION, cause, remedy, _SERVICE)
    return causing(finding, f"nothing answers the queries of pods at {address}")


def check_server(evidence: Evidence) -> Iterator[Finding]:
    """Yield the problems of cluster DNS for ``podwire diagnose``."""
    if misplaced := _check_address(evidence):
        yield misplaced
    service = dns_service(evidence)
    if service is None:
        return
    if fault := injected_fault(evidence):
        yield fault
    # The replicas usually fail for the same reason, so one finding is enough.
    for finding in _replica_problems(service, evidence):
        if finding is not None and finding.kind not in PASSING:
            yield finding
            return


def _check_address(evidence: Evidence) -> Finding | None:
    """Return a finding if CoreDNS is installed, but no Service has the address that pods use."""
    services = evidence.all("Service")
    if not services or not evidence.get("Deployment", "coredns", NAMESPACE):
        return None
    address = format_ip(Prefix.parse_any(evidence.service_cidr).host(_ADDRESS_INDEX))
    if service_at(address, evidence):
        return None
    if dns_service(evidence) is None and any(map(_has_dns_port, services)):
        # The user has replaced kube-dns with another Service.
        return None
    return misplaced_service(evidence, address)


def _replica_problems(service: Object, evidence: Evidence) -> Iterator[Finding | None]:
    """Yield the results of the checks of the DNS pods, the most severe first."""
    yield why_down(service, evidence)
    for pod in selected_pods(service, evidence):
        if failure := why_not_ready(pod, evidence):
            yield _root_cause(failure, service, evidence)
    yield why_wrong(evidence.dns_reviews, evidence, is_latent=True)
