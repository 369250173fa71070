"""Reads Services, endpoints, pods and events from the evidence, and names them in findings.

The objects are plain dictionaries, as the API server sends them.  The functions whose names begin
with ``_index`` are arguments of ``Evidence.find``, which runs each one once and keeps the result,
so that a lookup does not read all objects again.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import chain, islice
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject, remedy_in
from podwire.diagnosis.core.views.selectors import (
    ANY_NAMESPACE,
    MAX_CANDIDATES,
    WORKLOADS,
    pod_labels,
    selected,
)
from podwire.emulator.base.commands import Command
from podwire.emulator.base.text import phrases
from podwire.emulator.base.text.typos import similar, spellings
from podwire.emulator.kube import counterfactuals
from podwire.emulator.kube.apimachinery import hostports
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import (
    condition_of,
    dig,
    items,
    name_of,
    namespace_of,
)
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import parse_time
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Entries, Evidence, Object

# The label with which an EndpointSlice names its Service.
SERVICE_NAME: Final = "kubernetes.io/service-name"
# A sentence lists this many items, and counts the rest.
MAX_LISTED: Final = 3
# Names and commands omit these: that of cluster-scoped objects, and kubectl's default.
_IMPLICIT_NAMESPACES: Final = ("", "default")
# In the index of spellings, every Service of a namespace has this one.
_ANY_SPELLING: Final = ""


class Endpoint(NamedTuple):
    """A backend of one port of a Service; ``node`` is the name of its Node object, or ""."""

    ip: str
    port: int
    node: str
    ready: bool


# Names, commands and findings


def label(obj: Object) -> str:
    """Return an object's name, with its namespace unless that is ``default``."""
    return _label(namespace_of(obj), name_of(obj))


def label_of(about: Subject) -> str:
    """Return the ``label`` of a finding's subject."""
    return _label(about.namespace, about.name)


def _label(namespace: str, name: str) -> str:
    return name if namespace in _IMPLICIT_NAMESPACES else f"{namespace}/{name}"


def kubectl(verb: str, obj: Object, kind: str = "", *arguments: str) -> Command:
    """Return a kubectl command for an object; without a ``kind``, the verb implies a pod."""
    namespace, name = namespace_of(obj), name_of(obj)
    words = verb.split()
    if namespace not in _IMPLICIT_NAMESPACES:
        words = ["-n", namespace, *words]
    if name.startswith("-"):
        # As a separate argument, kubectl would read this name as an option.
        words.append(f"{kind or 'pod'}/{name}")
    else:
        words.extend(filter(None, (kind, name)))
    return Command("kubectl", (*words, *arguments))


def patch(obj: Object, kind: str, path: counterfactuals.Path, value: object) -> str:
    """Return the command that sets a field; a path that ends with "-" appends to a list."""
    return str(Command.of(counterfactuals.assign(kind, obj, path, value)))


def show(obj: Object, kind: str) -> Command:
    """Return the command that prints an object."""
    return kubectl("get", obj, kind, "-o", "yaml")


def listed(words: Iterable[object]) -> str:
    """Join the first few distinct words: ``a, b and c``."""
    return phrases.listed(words, MAX_LISTED)


def punctuated(finding: Finding) -> Finding:
    """End the cause and the remedy with a period, except a remedy that ends with a command.

    A command follows a colon, and users would paste the period with it.
    """
    remedy = remedy_in(finding)
    if ": " not in remedy:
        remedy = remedy.with_advice(_with_period(remedy.advice))
    return replace(finding, cause=_with_period(finding.cause), remedy=remedy)


def _with_period(sentence: str) -> str:
    return f"{sentence.removesuffix('.')}."


def subject(kind: str, obj: Object) -> Subject:
    """Return the subject of a finding about an object."""
    return Subject(kind, name_of(obj), namespace_of(obj))


def about_service(kind: FindingKind, service: Object, cause: str, remedy: str) -> Finding:
    """Return a finding about a Service."""
    return Finding(kind, Depth.SERVICE, cause, remedy, subject("Service", service))


# Conditions, events and nodes


def condition(obj: Object, kind: str) -> Object:
    """Return a condition of an object's status; it is empty if there is none of this type."""
    return dict(condition_of(obj, kind) or {})


def _index_events(evidence: Evidence) -> Entries:
    """Index the events by the UID of their object."""
    for event in evidence.all("Event"):
        yield dig(event, "involvedObject", "uid"), event


def events_of(obj: Object, evidence: Evidence, *reasons: str) -> list[Object]:
    """Return the events of an object that have one of the reasons."""
    events = evidence.find(_index_events, obj["metadata"].get("uid"))
    return [event for event in events if event.get("reason") in reasons]


def last_warning(
    obj: Object, evidence: Evidence, *reasons: str, container: str = "", prefix: str = ""
) -> str:
    """Return the message of an object's latest event with one of the reasons, or "".

    With ``container``, only the events of that container of a pod count, and with ``prefix``, only
    the messages that begin with it.
    """
    events = events_of(obj, evidence, *reasons)
    events = [event for event in events if event.get("message", "").startswith(prefix)]
    if container:
        events = [event for event in events if _is_about_container(event, container)]
    if not events:
        return ""
    # Timestamps have whole seconds.  The sort is stable, so the last of equal ones wins.
    events.sort(key=lambda event: event.get("lastTimestamp") or "")
    return str(events[-1].get("message", ""))


def warning_since(obj: Object, evidence: Evidence, since: float) -> str:
    """Return the reason and message of an object's latest warning since a Unix time, or ""."""
    events = evidence.find(_index_events, obj["metadata"].get("uid"))
    warnings = [event for event in events if event.get("type") == "Warning"]
    warnings.sort(key=_last_seen)
    if not warnings or _last_seen(warnings[-1]) < since:
        return ""
    return ": ".join(filter(None, (warnings[-1].get("reason"), warnings[-1].get("message"))))


def _last_seen(event: Object) -> float:
    """Return the Unix time of an event's last occurrence, whichever API has created it."""
    in_series = dig(event, "series", "lastObservedTime")
    return parse_time(in_series or event.get("lastTimestamp") or event.get("eventTime"))


def _is_about_container(event: Object, container: str) -> bool:
    """Return whether an event has a field path such as ``spec.containers{NAME}``."""
    field_path: str = event["involvedObject"].get("fieldPath") or ""
    return field_path.endswith(f"{{{container}}}")


def machine_of(node_name: str, evidence: Evidence) -> str:
    """Return the name of a Node object's machine, or ``node_name`` if no machine matches.

    The names differ if the kubelet registers under another one, such as its address.
    """
    if node_name in evidence.nodes or node_name in evidence.silent:
        return node_name
    node = evidence.get("Node", node_name)
    addresses = {entry["address"] for entry in items(node, "status", "addresses")}
    for machine in evidence.topology.by_name.values():
        if machine.interfaces and format_ip(machine.ip) in addresses:
            return machine.name
    return node_name


# Services


def _index_service_names(evidence: Evidence) -> Entries:
    """Index the Services by their name, and by pairs of a namespace and a spelling of the name."""
    for service in evidence.all("Service"):
        name = name_of(service)
        yield name, service
        for spelling in (_ANY_SPELLING, *spellings(name)):
            yield (namespace_of(service), spelling), service
            yield (ANY_NAMESPACE, spelling), service


def services_named(name: str, evidence: Evidence) -> Sequence[Object]:
    """Return the Services that have a name, in all namespaces."""
    return evidence.find(_index_service_names, name)


def similar_service(name: str, namespace: str, evidence: Evidence) -> str:
    """Return the name of a Service of which ``name`` may be a misspelling, or "".

    Comparing names is slow, so only a few Services are tried, first those within one typo.
    """
    groups = []
    for spelling in (*spellings(name), _ANY_SPELLING):
        groups.append(evidence.find(_index_service_names, (namespace, spelling)))
    candidates = islice(chain(*groups), MAX_CANDIDATES)
    return similar(name, map(name_of, candidates))


def selected_pods(service: Object, evidence: Evidence) -> list[Object]:
    """Return the pods that a Service selects, whatever their state."""
    labels = service["spec"].get("selector")
    if not labels:
        return []
    return list(selected("Pod", namespace_of(service), {"matchLabels": labels}, evidence))


def selects(service: Object, obj: Object) -> bool:
    """Return whether a Service selects a pod, or the pods of a workload."""
    is_selected = service_selects(service["spec"].get("selector"), pod_labels(obj))
    return is_selected and namespace_of(service) == namespace_of(obj)


def selected_workloads(service: Object, evidence: Evidence) -> Iterator[tuple[str, Object]]:
    """Yield the workloads whose pods a Service would select, each after its kind."""
    if labels := service["spec"].get("selector"):
        selector = {"matchLabels": labels}
        for kind in WORKLOADS:
            for workload in selected(kind, namespace_of(service), selector, evidence):
                yield kind, workload


def external_addresses(service: Object) -> list[str]:
    """Return a Service's load balancer addresses and external IPs."""
    return [*addresses_of(service), *items(service, "spec", "externalIPs")]


# Ports and endpoints


def ports_of(service: Object) -> list[Object]:
    """Return the ports of a Service."""
    return items(service, "spec", "ports")


def protocol_of(port: Object) -> str:
    """Return the protocol of a Service's or a container's port, in lower case."""
    return str(port.get("protocol", "TCP")).lower()


def containers_of(pod: Object) -> list[Object]:
    """Return a pod's containers, followed by its init containers, which include sidecars."""
    return [*items(pod, "spec", "containers"), *items(pod, "spec", "initContainers")]


def port_numbers(container: Object) -> set[int]:
    """Return the ports that a container declares, of any protocol."""
    return {port["containerPort"] for port in items(container, "ports")}


def container_ports(pod: Object) -> list[Object]:
    """Return the ports that a pod's containers and sidecars declare."""
    return [dict(port) for port in hostports.container_ports(pod.get("spec") or {})]


def _index_slices(evidence: Evidence) -> Entries:
    """Index the EndpointSlices by the namespace and the name of their Service."""
    for endpoint_slice in evidence.all("EndpointSlice"):
        service_name = dig(endpoint_slice, "metadata", "labels", SERVICE_NAME)
        yield (namespace_of(endpoint_slice), service_name), endpoint_slice


def slices_of(service: Object, evidence: Evidence) -> Sequence[Object]:
    """Return the EndpointSlices of a Service."""
    return evidence.find(_index_slices, (namespace_of(service), name_of(service)))


def entries_in(slices: Iterable[Object]) -> list[Object]:
    """Return the endpoints that some EndpointSlices list, whatever their state."""
    return [entry for endpoint_slice in slices for entry in items(endpoint_slice, "endpoints")]


def port_key(port: Object) -> tuple[str, str]:
    """Return the name and the protocol, which relate a Service's port to an EndpointSlice's."""
    return port.get("name") or "", protocol_of(port)


def is_endpoint_ready(entry: Object) -> bool:
    """Return whether an entry of an EndpointSlice is ready; without the condition, it is."""
    return dig(entry, "conditions", "ready") is not False


def endpoints_of(service: Object, port: Object | None, evidence: Evidence) -> list[Endpoint]:
    """Return the endpoints that get the connections to a port, or to any port if it is None.

    As in kube-proxy, terminating endpoints that still serve get them if no endpoint is ready.
    """
    ready: list[Endpoint] = []
    terminating: list[Endpoint] = []
    for endpoint_slice in slices_of(service, evidence):
        for_port = _port_numbers(endpoint_slice, port)
        for entry in items(endpoint_slice, "endpoints"):
            is_ready = is_endpoint_ready(entry)
            if not is_ready and not dig(entry, "conditions", "serving"):
                continue
            ip, node = entry["addresses"][0], entry.get("nodeName") or ""
            group = ready if is_ready else terminating
            for number in for_port:
                group.append(Endpoint(ip, number, node, is_ready))
    return ready or terminating


def _port_numbers(endpoint_slice: Object, service_port: Object | None) -> list[int]:
    """Return the numbers to which a slice maps a Service's port; 0 stands for a missing number.

    For None, return exactly one number, so that each endpoint is listed once.
    """
    ports = items(endpoint_slice, "ports")
    if service_port is None:
        ports = ports[:1] or [{}]
    else:
        ports = [port for port in ports if port_key(port) == port_key(service_port)]
    return [port.get("port") or 0 for port in ports]


def recreation(pod: Object) -> str:
    """Return the command line that replaces a pod with a new one."""
    if pod["metadata"].get("ownerReferences"):
        return str(kubectl("delete", pod, "pod"))
    return f"{kubectl('get', pod, 'pod', '-o', 'json')} | kubectl replace --force -f -"
