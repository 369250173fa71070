"""Reads Services, endpoints and pods from the evidence, and names them in sentences."""

from __future__ import annotations

from dataclasses import replace
from itertools import chain, islice, product
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.commands import Command
from podwire.emulator.base.text import phrases
from podwire.emulator.base.text.typos import similar, spellings
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.diagnosis.core.selectors import ANY_NAMESPACE, MAX_CANDIDATES, selected
from podwire.emulator.kube import counterfactuals
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.diagnosis.core.evidence import Entries, Evidence, Object

SERVICE_NAME: Final = "kubernetes.io/service-name"
MAX_LISTED: Final = 3


class Endpoint(NamedTuple):
    """A backend of one port of a Service; ``node`` is the name of its Node object, or ""."""

    ip: str
    port: int
    node: str
    ready: bool


def label(obj: Object) -> str:
    """Return an object's name, with its namespace unless that is ``default``."""
    namespace = namespace_of(obj)
    return name_of(obj) if namespace in ("", "default") else f"{namespace}/{name_of(obj)}"


def kubectl(verb: str, obj: Object, kind: str = "", *arguments: str) -> Command:
    """Return a kubectl command for an object; without a ``kind``, the verb implies a pod."""
    namespace, name = namespace_of(obj), name_of(obj)
    option = () if namespace in ("", "default") else ("-n", namespace)
    # Alone, a name that begins with a dash would be an option.
    target = (f"{kind or 'pod'}/{name}",) if name.startswith("-") else filter(None, (kind, name))
    return Command("kubectl", (*option, *verb.split(), *target, *arguments))


def patch(obj: Object, kind: str, path: counterfactuals.Path, value: object) -> str:
    """Return the command that sets a field; a last part "-" appends to a list."""
    program, *arguments = counterfactuals.assign(kind, obj, path, value)
    return str(Command(program, tuple(arguments)))


def show(obj: Object, kind: str) -> Command:
    """Return the command that prints an object."""
    return kubectl("get", obj, kind, "-o", "yaml")


def listed(words: Iterable[object]) -> str:
    """Join the first few distinct words: ``a, b and c``."""
    return phrases.listed(words, MAX_LISTED)


def _names(evidence: Evidence) -> Entries:
    """Index the Services by name, and by namespace and the spellings of the name."""
    for each in evidence.all("Service"):
        yield name_of(each), each
        keys = product((namespace_of(each), ANY_NAMESPACE), ("", *spellings(name_of(each))))
        yield from ((key, each) for key in keys)


def services_named(name: str, evidence: Evidence) -> Sequence[Object]:
    """Return the Services that have a name, in all namespaces."""
    return evidence.find(_names, name)


def similar_service(name: str, namespace: str, evidence: Evidence) -> str:
    """Return the name of a Service of which ``name`` may be a misspelling, or ""."""
    groups = (evidence.find(_names, (namespace, word)) for word in (*spellings(name), ""))
    return similar(name, map(name_of, islice(chain(*groups), MAX_CANDIDATES)))


def punctuated(finding: Finding) -> Finding:
    """End the sentences of a finding with periods, unless they end with a command to paste."""
    has_command = ": " in finding.remedy
    remedy = finding.remedy if has_command else f"{finding.remedy.removesuffix('.')}."
    return replace(finding, cause=f"{finding.cause.removesuffix('.')}.", remedy=remedy)


def subject(kind: str, obj: Object) -> Subject:
    """Return the subject of a finding about an object."""
    return Subject(kind, name_of(obj), namespace_of(obj))


def about_service(kind: FindingKind, service: Object, cause: str, remedy: str) -> Finding:
    """Return a finding about a Service."""
    return Finding(kind, Depth.SERVICE, cause, remedy, subject("Service", service))


def condition(obj: Object, kind: str) -> Object:
    """Return a condition of an object's status; empty if it has none of this type."""
    return next((each for each in items(obj, "status", "conditions") if each["type"] == kind), {})


def _events(evidence: Evidence) -> Entries:
    return ((dig(each, "involvedObject", "uid"), each) for each in evidence.all("Event"))


def events_of(obj: Object, evidence: Evidence, *reasons: str) -> list[Object]:
    """Return the events of an object that have one of the reasons."""
    found = evidence.find(_events, obj["metadata"].get("uid"))
    return [each for each in found if each.get("reason") in reasons]


def last_warning(obj: Object, evidence: Evidence, *reasons: str, part: str = "") -> str:
    """Return the message of an object's latest event with one of the reasons, or "".

    ``part`` restricts the events to those of one container.
    """
    found = [
        event
        for event in events_of(obj, evidence, *reasons)
        if (not part or (event["involvedObject"].get("fieldPath") or "}").endswith(f"{{{part}}}"))
    ]
    found.sort(key=lambda event: event.get("lastTimestamp") or "")
    return str(found[-1].get("message", "")) if found else ""


def machine_of(node_name: str, evidence: Evidence) -> str:
    """Return the machine of a Node object, which may have another name."""
    if node_name in evidence.nodes or node_name in evidence.silent:
        return node_name
    node = evidence.get("Node", node_name)
    addresses = {each["address"] for each in items(node, "status", "addresses")}
    machines = evidence.topology.by_name.values()
    return next(
        (each.name for each in machines if each.interfaces and format_ip(each.ip) in addresses),
        node_name,
    )


def selected_pods(service: Object, evidence: Evidence) -> list[Object]:
    """Return the pods that a Service selects, whatever their state."""
    selector = {"matchLabels": service["spec"].get("selector")}
    pods = selected("Pod", namespace_of(service), selector, evidence)
    return [*pods] if selector["matchLabels"] else []


def ports_of(service: Object) -> list[Object]:
    """Return the ports of a Service."""
    return items(service, "spec", "ports")


def protocol_of(port: Object) -> str:
    """Return the protocol of a Service's or a container's port, in lower case."""
    return str(port.get("protocol", "TCP")).lower()


def container_ports(pod: Object) -> list[Object]:
    """Return the ports that a pod's containers declare."""
    containers = (*items(pod, "spec", "containers"), *items(pod, "spec", "initContainers"))
    return [port for container in containers for port in items(container, "ports")]


def external_addresses(service: Object) -> list[str]:
    """Return a Service's load balancer addresses and external IPs."""
    return [*addresses_of(service), *items(service, "spec", "externalIPs")]


def _slices(evidence: Evidence) -> Entries:
    for each in evidence.all("EndpointSlice"):
        yield (namespace_of(each), dig(each, "metadata", "labels", SERVICE_NAME)), each


def slices_of(service: Object, evidence: Evidence) -> Sequence[Object]:
    """Return the EndpointSlices of a Service."""
    return evidence.find(_slices, (namespace_of(service), name_of(service)))


def port_key(port: Object) -> tuple[str, str]:
    """Return what relates a port of a Service to one of an EndpointSlice."""
    return port.get("name") or "", protocol_of(port)


def endpoints_of(service: Object, port: Object | None, evidence: Evidence) -> list[Endpoint]:
    """Return the endpoints that get the connections to a port, or to any port if it is None.

    Terminating endpoints that still serve get them if no endpoint is ready.
    """
    found = []
    for piece in slices_of(service, evidence):
        numbers = [
            each.get("port") or 0
            for each in items(piece, "ports")
            if port is None or port_key(each) == port_key(port)
        ]
        if port is None:
            numbers = numbers[:1] or [0]
        for each in items(piece, "endpoints"):
            ready = dig(each, "conditions", "ready") is not False
            if ready or dig(each, "conditions", "serving"):
                ip, node = each["addresses"][0], each.get("nodeName") or ""
                found += [Endpoint(ip, number, node, ready) for number in numbers]
    return [each for each in found if each.ready] or found
