"""Recognizes states that look like faults, but that clusters also have on purpose.

``podwire diagnose`` reports them as notes, unless the evidence shows that something is broken.

A Service without endpoints is only a note if it has no selector, or if its workload is idle, for
example with 0 replicas.  It is still a finding if an Ingress or a route needs that Service.

A pod that fails its readiness probe is only a note if it may be a stand-by: it has never been ready
or restarted, and its Services have other endpoints.  A stuck rollout and a probe that times out are
findings.

A Service with ``internalTrafficPolicy: Local`` is only a note if no node without an endpoint has
dropped a packet for it, and a client pod of its namespace has a local endpoint.  If the policy was
set later, every such pod must have one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.services.sockets import listeners_at
from podwire.diagnosis.core.views.objects import (
    condition,
    endpoints_of,
    last_warning,
    machine_of,
    selected_pods,
)
from podwire.diagnosis.core.views.pod_sources import revision_of, workload_of
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of
from podwire.emulator.kube.client.meta import labels_of, parse_time

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Entries, Evidence, Object
    from podwire.diagnosis.core.model.finding import Subject

# The times in a pod's status have whole seconds.
_TIME_RESOLUTION_S: Final = 1
# The words with which the kubelet reports a probe to which no server has responded.
_NO_RESPONSE: Final = (
    "probe errored",
    "timeout",
    "timed out",
    "deadline exceeded",
    "unreachable",
    "no route",
)


def may_be_standby(pod: Object, evidence: Evidence) -> bool:
    """Return whether a pod that fails a probe may stay out of its Services on purpose.

    It must have run without being ready since it started, and its Services must have other pods.
    """
    statuses = items(pod, "status", "containerStatuses")
    failure = last_warning(pod, evidence, "Unhealthy")
    if not failure.startswith("Readiness") or any(words in failure for words in _NO_RESPONSE):
        return False
    if any(status["restartCount"] or "running" not in status["state"] for status in statuses):
        return False
    started = max(parse_time(status["state"]["running"].get("startedAt")) for status in statuses)
    unready_since = parse_time(condition(pod, "Ready").get("lastTransitionTime"))
    if unready_since > started + _TIME_RESOLUTION_S:
        return False

    services = _services_of(pod, evidence)
    if not services or not all(endpoints_of(service, None, evidence) for service in services):
        return False
    for other in filter(is_ready, selected_pods(services[0], evidence)):
        if workload_of(other) != workload_of(pod):
            continue
        # A rollout is stuck, or this replica lacks the server that the others have.
        if revision_of(other) != revision_of(pod) or "refused" in failure:
            return False
    return not _has_edit(workload_of(pod), "spec.template", evidence)


def _index_selectors(evidence: Evidence) -> Entries:
    """Index the Services by their namespace and one label of their selector."""
    for service in evidence.all("Service"):
        if selector := service["spec"].get("selector"):
            yield (namespace_of(service), *min(selector.items())), service


def _services_of(pod: Object, evidence: Evidence) -> list[Object]:
    services, labels = [], labels_of(pod)
    for key, value in labels.items():
        for service in evidence.find(_index_selectors, (namespace_of(pod), key, value)):
            if service_selects(service["spec"]["selector"], labels):
                services.append(service)
    return services


def _has_edit(obj: Subject, field: str, evidence: Evidence) -> bool:
    """Return whether the journal has an update of a field, or of a part of it."""
    undos = search(evidence).about(obj).undos
    return any(part.field.startswith(field) for undo in undos for part in undo.differences)


def has_only_local_clients(name: Subject, evidence: Evidence) -> bool:
    """Return whether a Service with the policy Local seems to have an endpoint for each client.

    Nothing states who its clients are.  A drop on a node without an endpoint proves one there.
    Otherwise, they are taken to be the pods of its namespace that are not servers themselves.
    """
    service = evidence.get(*name)
    if service is None:
        return False
    nodes = {endpoint.node for endpoint in endpoints_of(service, None, evidence)}
    if _has_lost_packets_elsewhere(service, nodes, evidence):
        return False
    has_local_endpoint = []
    for address, pod in evidence.pods_by_address.items():
        is_server = any(entry["protocol"] == "tcp" for entry in listeners_at(address, evidence))
        if namespace_of(pod) == name.namespace and not is_server:
            has_local_endpoint.append(dig(pod, "spec", "nodeName") in nodes)
    if _has_edit(name, "spec.internalTrafficPolicy", evidence):
        # Until then, any pod could use the Service.
        return bool(has_local_endpoint) and all(has_local_endpoint)
    return any(has_local_endpoint)


def _has_lost_packets_elsewhere(service: Object, nodes: set[str], evidence: Evidence) -> bool:
    """Return whether a machine other than ``nodes`` has dropped a packet for a Service.

    The nodes with an endpoint drop packets for other reasons, such as an outage that has ended.
    """
    addresses = items(service, "spec", "clusterIPs")
    serving = {machine_of(node, evidence) for node in nodes}
    for machine, state in evidence.nodes.items():
        drops = items(state, "history", "drops")
        if machine not in serving and any(drop["dialed"] in addresses for drop in drops):
            return True
    return False
