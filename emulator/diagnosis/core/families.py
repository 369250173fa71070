"""Projects the state of a cluster onto one IP version, so that each check handles only one."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, cast

from podwire.emulator.kube.client.meta import key_of, pod_ips, service_key_of, service_versions
from podwire.emulator.net.addr import ip_version

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.topology import Machine, Topology


# By IP version: what resolves a neighbor, and the destination of a default route.
ANSWERS: Final = {4: "ARP reply", 6: "neighbor advertisement"}
DEFAULT_ROUTES: Final = {4: "0.0.0.0/0", 6: "::/0"}
# The address on which a server accepts all connections of a version.
ANY_ADDRESS: Final = {4: "0.0.0.0", 6: "::"}


def version_of(address: str) -> int:
    """Return the IP version of an address or a prefix."""
    return 6 if ":" in address else 4


def only(addresses: Iterable[str], version: int) -> tuple[str, ...]:
    """Return the addresses of one IP version."""
    return tuple(each for each in addresses if each and version_of(each) == version)


def host_prefix(address: str) -> str:
    """Return the prefix that contains only this address."""
    return f"{address}/{128 if ':' in address else 32}"


def objects_in(
    objects: Mapping[str, Sequence[Object]], version: int
) -> Mapping[str, Sequence[Object]]:
    """Give pods and Services this version's address as their only or primary one.

    A Service without that version keeps its address and its EndpointSlices.
    """
    if not objects:
        return objects
    services = objects.get("Service", ())
    of_both = {key_of(each) for each in services if len(service_versions(each)) > 1}

    def is_other(piece: Object) -> bool:
        return service_key_of(piece) in of_both and piece.get("addressType") != f"IPv{version}"

    return {
        **objects,
        "Pod": [pod_in(each, version) for each in objects.get("Pod", ())],
        "Service": [service_in(each, version) for each in services],
        "EndpointSlice": [each for each in objects.get("EndpointSlice", ()) if not is_other(each)],
    }


def pod_in(pod: Object, version: int) -> Object:
    """Return a pod whose ``podIP`` is of this version, or empty."""
    if not (addresses := pod_ips(pod)):
        return pod
    return {**pod, "status": {**pod["status"], "podIP": "".join(only(addresses, version)[:1])}}


def service_in(service: Object, version: int) -> Object:
    """Return a dual-stack Service with the addresses of one version, and any other unchanged."""
    if len(service_versions(service)) == 1:
        return service
    spec = {**service["spec"]}
    if spec.get("clusterIP") != "None" and (own := only(spec.get("clusterIPs") or (), version)):
        spec["clusterIP"] = own[0]
    spec["externalIPs"] = [*only(spec.get("externalIPs") or (), version)]
    status = service.get("status") or {}
    entries = (status.get("loadBalancer") or {}).get("ingress") or ()
    ingress = [each for each in entries if "ip" not in each or version_of(each["ip"]) == version]
    return {**service, "spec": spec, "status": {**status, "loadBalancer": {"ingress": ingress}}}


def node_in(state: NodeState, version: int) -> NodeState:
    """Return a node's state with the kernel's part of one version."""
    return cast("NodeState", {**state, **state.get("versions", {}).get(str(version), {})})


def topology_in(topology: Topology, version: int) -> Topology:
    """Return a topology whose machines have this version's addresses first, and its gateways."""
    if version == 4:
        return topology
    return replace(topology, machines=tuple(map(_with_ipv6_first, topology.machines)))


def _with_ipv6_first(machine: Machine) -> Machine:
    interfaces = (
        replace(nic, addresses=tuple(sorted(nic.addresses, key=lambda each: -ip_version(each.ip))))
        for nic in machine.interfaces
    )
    gateways = (machine.gateway6,) if machine.gateway6 else ()
    return replace(machine, interfaces=tuple(interfaces), gateways=gateways)
