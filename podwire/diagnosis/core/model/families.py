"""Projects the state of a cluster onto one IP version, so that each check handles only one.

In the projection onto IPv6, a dual-stack pod's ``podIP`` and a Service's ``clusterIP`` are their
IPv6 addresses, and a node's routes and rules are those of IPv6.  See ``Evidence.of_version``.
"""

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
    return tuple(address for address in addresses if address and version_of(address) == version)


def host_prefix(address: str) -> str:
    """Return the prefix that contains only this address."""
    return f"{address}/{128 if ':' in address else 32}"


def prefix_length(prefix: str) -> int:
    """Return the length of a prefix in CIDR notation."""
    return int(prefix.partition("/")[2])


def objects_in(
    objects: Mapping[str, Sequence[Object]], version: int
) -> Mapping[str, Sequence[Object]]:
    """Give pods and Services this version's address as their only or primary one.

    A Service without that version keeps its address and its EndpointSlices.
    """
    if not objects:
        return objects
    services = objects.get("Service", ())
    dual_stack = {key_of(service) for service in services if len(service_versions(service)) > 1}
    endpoint_slices = []
    for endpoint_slice in objects.get("EndpointSlice", ()):
        has_version = endpoint_slice.get("addressType") == f"IPv{version}"
        if has_version or service_key_of(endpoint_slice) not in dual_stack:
            endpoint_slices.append(endpoint_slice)
    return {
        **objects,
        "Pod": [pod_in(pod, version) for pod in objects.get("Pod", ())],
        "Service": [service_in(service, version) for service in services],
        "EndpointSlice": endpoint_slices,
    }


def pod_in(pod: Object, version: int) -> Object:
    """Return a pod whose ``podIP`` is of this version, or empty."""
    addresses = pod_ips(pod)
    if not addresses:
        return pod
    of_version = only(addresses, version)
    pod_ip = of_version[0] if of_version else ""
    return {**pod, "status": {**pod["status"], "podIP": pod_ip}}


def service_in(service: Object, version: int) -> Object:
    """Return a dual-stack Service with the addresses of one version, and any other unchanged."""
    if len(service_versions(service)) == 1:
        return service

    spec = {**service["spec"]}
    cluster_ips = only(spec.get("clusterIPs") or (), version)
    if cluster_ips and spec.get("clusterIP") != "None":
        spec["clusterIP"] = cluster_ips[0]
    spec["externalIPs"] = list(only(spec.get("externalIPs") or (), version))

    status = service.get("status") or {}
    load_balancer = status.get("loadBalancer") or {}
    ingress = []
    for entry in load_balancer.get("ingress") or ():
        # An entry without an address has a hostname, which serves both versions.
        if "ip" not in entry or version_of(entry["ip"]) == version:
            ingress.append(entry)
    return {**service, "spec": spec, "status": {**status, "loadBalancer": {"ingress": ingress}}}


def node_in(state: NodeState, version: int) -> NodeState:
    """Return a node's state with the kernel's part of one version."""
    of_version: Mapping[str, object] = state["versions"].get(str(version)) or {}
    return cast("NodeState", {**state, **of_version})


def topology_in(topology: Topology, version: int) -> Topology:
    """Return a topology whose machines have this version's addresses first, and its gateways."""
    if version == 4:
        return topology
    return replace(topology, machines=tuple(map(_with_ipv6_first, topology.machines)))


def _with_ipv6_first(machine: Machine) -> Machine:
    interfaces = []
    for nic in machine.interfaces:
        addresses = sorted(nic.addresses, key=lambda address: ip_version(address.ip), reverse=True)
        interfaces.append(replace(nic, addresses=tuple(addresses)))
    gateways = (machine.gateway6,) if machine.gateway6 else ()
    return replace(machine, interfaces=tuple(interfaces), gateways=gateways)
