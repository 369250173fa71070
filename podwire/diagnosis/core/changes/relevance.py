"""Decides whether a change of the journal touches the scope of a failure.

An object touches it if it is on the path, if it selects or names something on the path, or if it
configures a daemon that the path needs.  That is tested before and after the change, since a fault
is often that an object has stopped matching.
"""

from __future__ import annotations

import re
from itertools import chain
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.model import Policy
from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.services.addresses import frontend_keys, is_unused, is_within
from podwire.diagnosis.core.views.objects import SERVICE_NAME, selects, subject
from podwire.diagnosis.core.views.selectors import WITH_PODS
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.changes.records import key_of, object_of
from podwire.emulator.kube.changes.undo import differences_of
from podwire.emulator.kube.client.meta import created_at, labels_of
from podwire.emulator.kube.gateway.attachment import covers

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.changes.scope import Scope
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_changes import KernelEffect, NodeChange
    from podwire.emulator.kube.changes.records import ObjectChange

_GATEWAY_GROUP: Final = "gateway.networking.k8s.io"
_METALLB_GROUP: Final = "metallb.io"
_POLICY_GROUP: Final = "policy.networking.k8s.io"
_SYSTEM_NAMESPACES: Final = ("kube-system", "kube-flannel", "calico-system")
# A path cannot work without the objects of these kinds, so that their creation explains nothing.
_PREREQUISITES: Final = frozenset(
    (
        *WITH_PODS,
        "Service",
        "Namespace",
        "ConfigMap",
        "Secret",
        "ServiceAccount",
        "ReferenceGrant",
        "PersistentVolumeClaim",
    )
)
# The same applies to these, unless they take the requests of others.
_ENTRANCES: Final = ("Ingress", "GatewayClass", "Gateway", "HTTPRoute")
# The first address that a rule requires; iptables prints those before any text of the user.
_RULE_PREFIX: Final = re.compile(r"^(?:-A \S+ )?(?:! -s \S+ )?-[sd] ([\da-f.:]+/\d+) ")
# The effects on a kernel whose subject is the prefix or the address that they are for.
_BY_ADDRESS: Final = ("route", "neighbour")
_WORD: Final = re.compile(r"[\w./-]+")
_RESOLVER_FILES: Final = ("/etc/hosts", "/etc/resolv.conf")


def touches(change: ObjectChange, scope: Scope, evidence: Evidence) -> bool:
    """Return whether the change of an object can have a part in a failure."""
    obj = object_of(change)
    if change["before"] is None and obj["kind"] in _PREREQUISITES:
        return _has_joined_a_service(change, scope) or _has_taken_an_address(obj, scope)
    if change["before"] is None and obj["kind"] in _ENTRANCES and not scope.is_misrouted:
        return False
    if obj["kind"] in ("Namespace", "Node") and change["after"] and not _has_effect(change, scope):
        return False
    for version in (change["before"], change["after"]):
        if version and (_is_on_path(version, scope) or _configures(version, scope, evidence)):
            return not _is_only_for_people(change, evidence)
    return _has_released_an_address(change, scope, evidence)


def _is_only_for_people(change: ObjectChange, evidence: Evidence) -> bool:
    """Return whether an update sets only labels and annotations that nothing reads.

    Kubernetes leaves the keys without a prefix to users, so such a key has an effect only if an
    object refers to it, as in a selector.
    """
    keys = unreferenced_keys(change, evidence)
    return bool(keys) and not any("/" in key for key in keys)


def unreferenced_keys(change: ObjectChange, evidence: Evidence) -> set[str]:
    """Return an update's keys if it sets only labels and annotations to which no object refers."""
    before, after = change["before"], change["after"]
    if not before or not after or {**before, "metadata": None} != {**after, "metadata": None}:
        return set()
    keys = {str(part.path[-1]) for part in differences_of(change)}
    return keys if keys.isdisjoint(evidence.derived(_words_of_specs)) else set()


def _words_of_specs(evidence: Evidence) -> set[str]:
    objects = chain(*evidence.objects.values(), evidence.changed_objects.values())
    return {word for obj in objects for word in _WORD.findall(str(obj.get("spec")))}


def _has_effect(change: ObjectChange, scope: Scope) -> bool:
    """Return whether the update of a Namespace or a Node can matter; many paths lead through it."""
    before, after = change["before"] or {}, change["after"] or {}
    if after["kind"] == "Namespace":
        # Only policies and pools select namespaces, and only by their labels.
        has_other_labels = dig(before, "metadata", "labels") != dig(after, "metadata", "labels")
        return has_other_labels and (scope.needs_network or scope.needs_balancer)
    return scope.needs_network or scope.needs_balancer or scope.needs_scheduler


def _has_joined_a_service(creation: ObjectChange, scope: Scope) -> bool:
    """Return whether a new pod or workload has become a backend of a Service that had others."""
    obj = object_of(creation)
    if obj["kind"] not in WITH_PODS:
        return False
    # Timestamps have whole seconds, and the objects of one manifest are created together.
    earlier = creation["time"] - 2
    for service in scope.services:
        if not selects(service, obj) or created_at(service) > earlier:
            continue
        if any(selects(service, pod) and created_at(pod) < earlier for pod in scope.pods):
            return True
    return False


def _has_taken_an_address(obj: Object, scope: Scope) -> bool:
    return not scope.addresses.isdisjoint(items(obj, "spec", "externalIPs"))


def _has_released_an_address(change: ObjectChange, scope: Scope, evidence: Evidence) -> bool:
    """Return whether a Service is no load balancer any more, and the client's address is unused.

    If the journal does not have the Service's former address, any unused one counts.
    """
    types = [dig(version, "spec", "type") for version in (change["before"], change["after"])]
    if not scope.needs_balancer or types[0] != "LoadBalancer" or types[1] == "LoadBalancer":
        return False
    former = scope.addresses.intersection(change["held"] or scope.addresses)
    return any(is_unused(address, evidence) for address in former)


def _is_on_path(obj: Object, scope: Scope) -> bool:
    kind = obj["kind"]
    if subject(kind, obj) in scope.subjects or (kind == "Node" and scope.needs_scheduler):
        return True
    with_group = subject(f"{kind}.{key_of(obj).group}", obj)
    if kind == "Gateway" and with_group in scope.subjects:
        return True
    if kind in WITH_PODS:
        return any(selects(service, obj) for service in scope.services)
    if kind == "Service":
        return not frontend_keys(obj).isdisjoint((*scope.addresses, *scope.ports))
    if kind in ("EndpointSlice", "Endpoints"):
        name = labels_of(obj).get(SERVICE_NAME, name_of(obj))
        return Subject("Service", name, namespace_of(obj)) in scope.subjects
    if key_of(obj)[:2] == ("networking.k8s.io", "NetworkPolicy"):
        policy = Policy({"spec": {}, **obj})  # of a very large object, the journal has no spec
        selected = (policy.selects(namespace_of(pod), labels_of(pod)) for pod in scope.pods)
        return scope.needs_network and any(selected)
    if kind == "Ingress" or key_of(obj).group == _GATEWAY_GROUP:
        return any(covers(pattern, host) for pattern in _hosts_of(obj) for host in scope.hosts)
    return False


def _hosts_of(obj: Object) -> Iterator[str]:
    """Yield the host names of an Ingress, a Gateway or a route."""
    yield from items(obj, "spec", "hostnames")
    for part in (*items(obj, "spec", "rules"), *items(obj, "spec", "listeners")):
        if host := part.get("host") or part.get("hostname"):
            yield host


def _configures(obj: Object, scope: Scope, evidence: Evidence) -> bool:
    """Return whether an object belongs to a daemon that the path needs."""
    key = key_of(obj)
    if key.group == _METALLB_GROUP:
        return scope.needs_balancer
    if key.group == _GATEWAY_GROUP:
        return _is_used_by_gateway(obj, scope)
    is_calicos = key.group.endswith("projectcalico.org")
    if is_calicos or key.group == _POLICY_GROUP or key.group in evidence.network_groups:
        return scope.needs_network
    if key.namespace not in _SYSTEM_NAMESPACES or key.kind not in ("ConfigMap", "DaemonSet"):
        return False
    if "dns" in key.name:
        return scope.needs_dns
    if "kube-proxy" in key.name:
        return bool(scope.services)
    return scope.needs_network and evidence.network in key.name


def _is_used_by_gateway(obj: Object, scope: Scope) -> bool:
    """Return whether an object of Gateway API has a part in a request that a Gateway receives."""
    if not any(f"{_GATEWAY_GROUP}/gateway-name" in labels_of(pod) for pod in scope.pods):
        return False
    # Those that name hosts touch only the requests for them.
    return not any(_hosts_of(obj))


def touches_on(machine: str, change: NodeChange, scope: Scope, versions: Sequence[int]) -> bool:
    """Return whether a change on a machine can have a part in a failure in these IP versions."""
    if change["kind"] == "daemon":
        return machine in scope.machines
    if change["kind"] == "file" and change["pod"]:
        namespace, _, name = change["pod"].partition("/")
        return Subject("Pod", name, namespace) in scope.subjects
    if change["kind"] == "file" and not _is_file_needed(change, scope):
        return False
    place = machine, change["netns"]
    if place not in scope.places:
        return False
    effects = [effect for effect in change["effects"] if effect["version"] in (0, *versions)]
    if change["effects"] and not effects:
        return False
    return not effects or any(_affects(effect, place, scope) for effect in effects)


def _is_file_needed(change: NodeChange, scope: Scope) -> bool:
    """Return whether the edit of a machine's file can matter; most paths use none of its names."""
    path = change["command"][-1]
    if path not in _RESOLVER_FILES or scope.needs_dns:
        return True
    lines = (effect["before"] or effect["after"] for effect in change["effects"])
    return any(not scope.hosts.isdisjoint(line.split()[1:]) for line in lines)


def _may_match(rule: str, scope: Scope) -> bool:
    """Return False if an iptables rule is only for addresses that no packet of the scope has."""
    for prefix in _RULE_PREFIX.findall(rule):
        if not any(is_within(address, prefix) for address in scope.addresses):
            return False
    return True


def _affects(effect: KernelEffect, place: tuple[str, str], scope: Scope) -> bool:
    if effect["kind"] in _BY_ADDRESS and scope.addresses:
        return any(is_within(address, effect["subject"]) for address in scope.addresses)
    if effect["kind"] == "rule" and scope.addresses:
        return _may_match(effect["before"] or effect["after"], scope)
    devices = scope.places[place]
    # Where a packet ended, it may have lacked the very device that it did not pass.
    if not effect["device"] or not devices or place in scope.ends:
        return True
    return effect["device"] in devices
