"""Lists what there is to draw for one view: machines, pods, Services and faulty links."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.views.objects import machine_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.net.faults import HANG, ProcessFault
from podwire.map.core.keys import object_key
from podwire.map.core.scene.entrances import entrances, entrances_for
from podwire.map.core.scene.services import (
    endpoints_by_service,
    summarize_gateway,
    summarize_ingress_controller,
    summarize_service,
)
from podwire.map.core.scene.states import STATES, link_faults, machine_states, pod_state
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.map.core.scene.services import Service
    from podwire.map.core.scene.states import FaultBetween, State
    from podwire.map.core.snapshot import Snapshot, View

# The kind of object in the evidence for each kind of key.
_OBJECT_KINDS: Final = {"pod": "Pod", "service": "Service", "gateway": f"Gateway.{GATEWAY_GROUP}"}


class Pod(NamedTuple):
    """A pod as the picture shows it."""

    key: str
    name: str
    # The address of the IP version that is viewed comes first.
    addresses: tuple[str, ...]
    # "" until the pod is scheduled.
    machine: str
    state: State
    is_system: bool


@dataclass(frozen=True)
class Inventory:
    """What there is to draw.  Among the pods and the Services, those of the system come last."""

    # By the name of the machine.
    states: Mapping[str, State]
    pods_on: Mapping[str, list[Pod]]
    # By key; the Services include the Gateways and the Ingress controllers.
    pods: Mapping[str, Pod]
    services: Mapping[str, Service]
    link_faults: list[FaultBetween]
    is_dual_stack: bool
    # The pods' subnets of the nodes that no longer respond, by name and IP version.
    last_subnets: Mapping[tuple[str, int], Sequence[str]]


def inventory_of(snapshot: Snapshot, view: View) -> Inventory:
    """List the machines, the namespace's objects, and those that its pods fail to reach."""
    evidence = snapshot.evidence
    faults = link_faults(evidence)
    states = machine_states(evidence, faults)
    pods = _pods(snapshot, view, states)
    pods_on: dict[str, list[Pod]] = {}
    for pod in pods:
        pods_on.setdefault(pod.machine, []).append(pod)
    return Inventory(
        states=states,
        pods_on=pods_on,
        pods={pod.key: pod for pod in pods},
        services={service.key: service for service in _services(snapshot, view)},
        link_faults=faults,
        is_dual_stack=len(evidence.versions) > 1,
        last_subnets=snapshot.last_subnets,
    )


def per_ip_version(evidence: Evidence) -> list[Evidence]:
    """Return the evidence itself, and in a dual-stack cluster that of the other IP version."""
    result = [evidence]
    for version in evidence.versions:
        if version != evidence.version:
            result.append(evidence.of_version(version))
    return result


def _wanted_keys(snapshot: Snapshot, view: View) -> set[str]:
    """Return the keys that a view shows even if they are in another namespace."""
    wanted = {*view.pinned, view.selected}
    own_entrances = entrances_for(snapshot.evidence, view.namespace)
    wanted.update(own_entrances)
    own_pods = key("pod", view.namespace) + "/"
    for flow in snapshot.flows:
        if flow.has_failed and flow.client.startswith(own_pods):
            wanted.update(flow.involved_keys)
        elif flow.client in own_entrances or (
            flow.client.startswith(own_pods) and flow.server.startswith(("gateway/", "ingress/"))
        ):
            wanted.add(flow.server)
    return wanted


def _visible_objects(kind: str, snapshot: Snapshot, view: View) -> dict[str, list[Object]]:
    """Return the objects that a view shows, by key, each with one copy for each IP version."""
    wanted = _wanted_keys(snapshot, view)
    visible: dict[str, list[Object]] = {}
    for evidence in per_ip_version(snapshot.evidence):
        for obj in evidence.all(_OBJECT_KINDS[kind]):
            obj_key = object_key(kind, obj)
            if view.namespace in ("", obj["metadata"].get("namespace")) or obj_key in wanted:
                visible.setdefault(obj_key, []).append(obj)
    return visible


def _pods(snapshot: Snapshot, view: View, states: Mapping[str, State]) -> list[Pod]:
    evidence = snapshot.evidence
    machines_by_node = {}
    for node in evidence.all("Node"):
        node_name = node["metadata"]["name"]
        machines_by_node[node_name] = machine_of(node_name, evidence)
    hung = _hung_pods(evidence)
    pods = []
    for pod_key, per_version in _visible_objects("pod", snapshot, view).items():
        obj = per_version[0]
        node_name = obj["spec"].get("nodeName", "")
        machine = machines_by_node.get(node_name, node_name)
        pod = Pod(
            key=pod_key,
            name=obj["metadata"]["name"],
            addresses=_pod_addresses(per_version),
            machine=machine if machine in states else "",
            state=STATES["hung"] if pod_key in hung else pod_state(obj, states.get(machine)),
            is_system=obj["metadata"].get("namespace") == "kube-system",
        )
        pods.append(pod)
    return sorted(pods, key=lambda pod: (pod.is_system, pod.key))


def _hung_pods(evidence: Evidence) -> set[str]:
    """Return the keys of the pods whose processes an injected fault has stopped."""
    keys = set()
    for active in evidence.topology.faults:
        if isinstance(active.fault, ProcessFault) and active.fault.kind == HANG:
            keys |= {key("pod", qualified_name) for qualified_name, _ in active.pods}
    return keys


def _pod_addresses(per_version: Sequence[Object]) -> tuple[str, ...]:
    addresses = []
    for pod in per_version:
        address = pod.get("status", {}).get("podIP")
        if address and address not in addresses:
            addresses.append(address)
    return tuple(addresses)


def _services(snapshot: Snapshot, view: View) -> list[Service]:
    evidence = snapshot.evidence
    # The origin has the EndpointSlices of both IP versions.
    endpoints = endpoints_by_service(evidence.origin or evidence)
    services = []
    for service_key, per_version in _visible_objects("service", snapshot, view).items():
        services.append(summarize_service(service_key, per_version, endpoints.get(service_key, {})))
    for gateway_key, per_version in _visible_objects("gateway", snapshot, view).items():
        services.append(summarize_gateway(gateway_key, per_version[0], evidence))
    wanted = _wanted_keys(snapshot, view)
    for entrance in evidence.derived(entrances).values():
        if entrance.key in wanted and entrance.key.startswith("ingress/"):
            services.append(summarize_ingress_controller(entrance, endpoints))
    return sorted(services, key=lambda service: (service.is_system, service.key))
