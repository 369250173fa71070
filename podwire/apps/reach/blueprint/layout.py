"""Lays out the cluster for an input: its nodes, addresses, DNS and cluster file; pure."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents import networks
from podwire.agents.controllers.daemonset.core import eligible
from podwire.apps.reach.blueprint import balancers
from podwire.apps.reach.blueprint.address_plan import cluster_ip
from podwire.apps.reach.blueprint.addresses import named_in
from podwire.apps.reach.blueprint.cluster_file import ClusterFileBuilder
from podwire.apps.reach.blueprint.dns import find_dns, with_corefile
from podwire.apps.reach.blueprint.endpoints import manual_endpoints
from podwire.apps.reach.blueprint.nodes import choose_nodes
from podwire.apps.reach.blueprint.objects import (
    identity,
)
from podwire.apps.reach.blueprint.workloads import (
    MAX_REPLICAS,
    find_workloads,
)
from podwire.apps.reach.inputs.capacity import MAX_PODS, MAX_WORKLOADS
from podwire.apps.reach.inputs.model import group_of
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import abridged, counted
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import (
    key_of,
    pod_address_of,
    pod_ips,
)
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.spec.fields import TOP, Fields

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.agents.networks import Pinning
    from podwire.apps.reach.blueprint.address_plan import ClusterRanges
    from podwire.apps.reach.blueprint.differences import Differences
    from podwire.apps.reach.blueprint.dns import Dns
    from podwire.apps.reach.blueprint.endpoints import ManualEndpoints
    from podwire.apps.reach.blueprint.nodes import Node
    from podwire.apps.reach.blueprint.objects import Identity
    from podwire.apps.reach.blueprint.workload_objects import Annotate
    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

# How many names an assumption lists.
MAX_NAMES: Final = 3
_POLICY_GROUPS: Final = ("networking.k8s.io", "policy.networking.k8s.io")
# These would replace the input's nodes, names or addresses.
_UNSUPPORTED: Final = ("racks", "routers", "links", "topology", "nodeNames")
# The mappings of a cluster file to which the plan adds fields.
_MERGED: Final = ("network", "nodeNetwork", "controlPlane", "etcd", "kubelet")


class Assumed(NamedTuple):
    """The parts of a cluster that neither the input nor the cluster file describes."""

    nodes: bool
    dns: bool
    api_address: bool
    api_port: bool


@dataclass(frozen=True)
class Layout:
    """A cluster file, and what the objects of its cluster must agree with."""

    cluster: dict[str, Any]
    builder: ClusterFileBuilder
    ranges: ClusterRanges
    # The nodes for pods; the builder may have one more, for the API server.
    nodes: Sequence[Node]
    workloads: Sequence[Workload]
    dns: Dns | None
    # The input's workloads, and that of cluster DNS if it had to be added.
    workloads_with_dns: Sequence[Workload]
    services: Sequence[Object]
    endpoints: ManualEndpoints
    policies: Sequence[Object]
    # The pod network's objects, the addresses that pods keep, and how to request those.
    pools: list[Object]
    pinned: Mapping[Identity, int]
    annotate: Annotate
    assumed: Assumed
    notes: Sequence[str]

    def running_workloads(self) -> list[Workload]:
        """Return the input's workloads that get pods."""
        return [each for each in self.workloads if not _fits_no_node(each, self.nodes)]

    def taken_ranges(self) -> list[Prefix]:
        """Return the addresses of machines, pods and Services."""
        machines = map(Prefix.single, _machines(self.cluster, self.builder))
        return [*machines, *self.ranges.pods, self.ranges.services]


def lay_out(
    inputs: Inputs,
    cluster_file: Mapping[str, Any],
    differences: Differences,
    *,
    has_entrances: bool,
) -> Layout:
    """Return the layout; the fields of ``cluster_file`` win.  Raises UsageError.

    With ``has_entrances``, nodes should be able to announce the addresses of load balancers.
    """
    file = _checked(cluster_file)

    # What runs, and on which nodes.
    workloads = find_workloads(inputs.documents)
    _check_size(len(workloads), MAX_WORKLOADS, "workloads")
    services = inputs.of_kind("Service", "")
    dns = None
    if Fields(file, TOP).boolean("dns", default=True):
        dns = find_dns(services, workloads, inputs.of_kind("ConfigMap"))
    with_dns = [*workloads, dns.added] if dns and dns.added else workloads
    nodes = choose_nodes(inputs.of_kind("Node", ""), with_dns, file)
    pod_count = sum(_pod_count(workload, nodes) for workload in workloads)
    _check_size(pod_count, MAX_PODS, "pods")
    notes = list(_notes_on_workloads(workloads, nodes))

    # The addresses, and the cluster file.
    pinned = _keep_addresses(workloads, nodes, notes)
    pinning = networks.pinning()(document.object for document in inputs.documents)
    policies = [*_kubernetes_policies(inputs), *pinning.policies]
    endpoints = manual_endpoints(inputs, differences)
    balancer_ips = balancers.announceable(services) if has_entrances else []
    builder = ClusterFileBuilder(
        inputs, file, list(nodes), set(pinned.values()), pod_count, notes, balancer_ips
    )
    cluster, ranges = builder.write(policies, pinning.ranges)
    if dns is not None:
        dns = _addressed(dns, services, ranges.services, cluster, notes)
        dns = with_corefile(dns, inputs, workloads, differences)
        services = [service for service in services if identity(service) != identity(dns.service)]
        services.append(dns.service)
    pools = _add_network(cluster, builder, ranges.pods, pinning, endpoints.stale)
    _check_enforced(cluster, policies, is_pinning=builder.is_pinning)

    assumed = Assumed(
        nodes=all(node.is_assumed for node in nodes),
        dns=bool(dns and dns.added),
        api_address=builder.assumes_api_address,
        api_port=builder.assumes_api_port,
    )
    return Layout(
        cluster=cluster,
        builder=builder,
        ranges=ranges,
        nodes=nodes,
        workloads=workloads,
        dns=dns,
        workloads_with_dns=with_dns,
        services=services,
        endpoints=endpoints,
        policies=policies,
        pools=pools,
        pinned=pinned,
        annotate=pinning.annotations if builder.is_pinning else lambda *_: {},
        assumed=assumed,
        notes=notes,
    )


def _checked(cluster_file: Mapping[str, Any]) -> dict[str, Any]:
    """Return the user's cluster file without nulls and shorthands; raises UsageError."""
    file = {name: value for name, value in cluster_file.items() if value is not None}
    for name in _UNSUPPORTED:
        if name in file:
            raise UsageError(f"{name}: cannot be combined with manifests or a dump; remove it")
    if file.get("ipFamily") == "ipv6":
        raise UsageError("ipFamily: manifests and dumps need IPv4; use ipv4 or dual")
    if isinstance(file.get("network"), str):
        file["network"] = {"type": file["network"]}
    for name in _MERGED:
        if name in file:
            fields = Fields(file[name], name)
            file[name] = {key: file[name][key] for key in fields.names() if key in fields}
    return file


def _pod_count(workload: Workload, nodes: Sequence[Node]) -> int:
    if workload.kind == "DaemonSet" and not workload.pods:
        return len(nodes)
    return workload.replicas


def _kubernetes_policies(inputs: Inputs) -> Iterator[Object]:
    """Yield the NetworkPolicies and the cluster-wide policies of Kubernetes' own API groups."""
    for document in inputs.documents:
        obj = document.object
        if group_of(obj) in _POLICY_GROUPS and obj["kind"].endswith("Policy"):
            yield obj


def _add_network(
    cluster: dict[str, Any],
    builder: ClusterFileBuilder,
    ranges: Sequence[Prefix],
    pinning: Pinning,
    unused: Collection[int],
) -> list[Object]:
    """Add the pod network's own fields to the cluster file, and return its objects.

    No new pod or tunnel gets one of the ``unused`` addresses.
    """
    if not builder.is_pinning:
        if builder.pod_ips:
            note = "Pods get new addresses, because this pod network cannot keep them."
            builder.notes.append(note)
        return []
    if pinning.is_routed:
        cluster["nodeNetwork"].setdefault("shared", True)
    cluster["network"], pools = pinning.configure(
        cluster["network"], ranges, _machines(cluster, builder), {*builder.pod_ips, *unused}
    )
    return pools


def _machines(cluster: Mapping[str, Any], builder: ClusterFileBuilder) -> set[int]:
    """Return the addresses of the nodes and all other machines."""
    machines = {node.ip or 0 for node in builder.nodes}
    for prefix in named_in([cluster["controlPlane"], cluster["etcd"], cluster["nodeNetwork"]]):
        if prefix.size == 1:
            machines.add(prefix.network)
    return machines


def _check_size(count: int, limit: int, what: str) -> None:
    if count > limit:
        raise UsageError(
            f"the input has {count} {what}, but the limit is {limit}; pass fewer namespaces"
        )


def _check_enforced(
    cluster: dict[str, Any], policies: Sequence[Object], *, is_pinning: bool
) -> None:
    """Validate the cluster file, and reject a pod network that would ignore a policy."""
    network = load_spec(json.dumps(cluster, default=str)).network
    if is_pinning:
        return
    for policy in policies:
        if group_of(policy) != "networking.k8s.io" or not network.control_plane().enforces_policies:
            raise UsageError(
                f"network: with these settings, {network.name} does not enforce {policy['kind']} "
                f"{name_of(policy)}; use {networks.PINNING}"
            )


def _fits_no_node(workload: Workload, nodes: Sequence[Node]) -> bool:
    """Return whether a workload is a DaemonSet that gets no pod."""
    if workload.kind != "DaemonSet" or workload.pods:
        return False
    daemon_set = {"spec": {"template": workload.templates[0]}}
    for node in nodes:
        should_run, _ = eligible(daemon_set, node.as_object())
        if should_run:
            return False
    return True


def _notes_on_workloads(workloads: Sequence[Workload], nodes: Sequence[Node]) -> Iterator[str]:
    """Yield a sentence for each way in which nodes or replicas differ from the input."""
    assumed = [node.name for node in nodes if node.is_assumed and not node.ip]
    if assumed:
        yield f"{counted(len(assumed), 'node')} assumed: {abridged(assumed, MAX_NAMES)}."

    reduced, raised, unplaced = [], [], []
    for workload in workloads:
        if workload.pods:
            continue
        name = workload.full_name
        if workload.requested > MAX_REPLICAS:
            reduced.append(name)
        if workload.is_idle:
            raised.append(name)
        if _fits_no_node(workload, nodes):
            unplaced.append(name)
    if reduced:
        yield f"Only {MAX_REPLICAS} replicas run of {abridged(reduced, MAX_NAMES)}."
    if raised:
        yield f"One pod runs, although none is requested, of {abridged(raised, MAX_NAMES)}."
    if unplaced:
        yield f"No node fits, so no pod runs, of {abridged(unplaced, MAX_NAMES)}."

    for node in nodes:
        if node.machine != node.name:
            yield f"The node {node.name} is called {node.machine}."


def _keep_addresses(
    workloads: Sequence[Workload], nodes: Sequence[Node], notes: list[str]
) -> dict[Identity, int]:
    """Return the addresses that pods keep; raises UsageError for a pod without IPv4.

    A duplicate address stays with its first node or pod, and is removed from a later node.
    """
    taken: set[int] = set()
    losers = []
    for node in nodes:
        if node.ip in taken:
            node.ip = None
            losers.append(node.name)
        elif node.ip:
            taken.add(node.ip)

    pods = []
    for workload in workloads:
        pods += [pod for pod in workload.pods if pod_ips(pod)]
    pinned: dict[Identity, int] = {}
    for pod in pods:
        if pod["spec"].get("hostNetwork"):
            continue
        ip = pod_address_of(pod)
        if ip is None:
            raise UsageError(
                f"Pod {key_of(pod)} has only an IPv6 address; only IPv4 can be checked"
            )
        if ip in taken:
            losers.append(key_of(pod))
        else:
            taken.add(ip)
            pinned[identity(pod)] = ip

    if losers:
        notes.append(f"New addresses replace the duplicate ones of {abridged(losers, MAX_NAMES)}.")
    if any(pod_address_of(pod, 6) for pod in pods):
        notes.append("The input is dual-stack; only its IPv4 addresses are kept.")
    return pinned


def _addressed(
    dns: Dns, services: Sequence[Object], cidr: Prefix, cluster: dict[str, Any], notes: list[str]
) -> Dns:
    """Give the Service of cluster DNS an address, and make the kubelets use it."""
    address = format_ip(cluster_ip(dns.service) or _free_dns_address(services, cidr))
    cluster["kubelet"] = {"clusterDNS": address, "clusterDomain": dns.domain} | cluster["kubelet"]
    service = {**dns.service, "spec": {**dns.service["spec"], "clusterIP": address}}
    if dns.added:
        labels = format_labels(service["spec"]["selector"])
        notes.append(
            f"Cluster DNS is assumed in {namespace_of(service)}, with the labels {labels}."
        )
    return replace(dns, service=service, domain=cluster["kubelet"]["clusterDomain"])


def _free_dns_address(services: Sequence[Object], cidr: Prefix) -> int:
    """Return the tenth address of the range, as is the convention, or the next free one."""
    taken = set(map(cluster_ip, services))
    for ip in range(cidr.network + 10, cidr.broadcast):
        if ip not in taken:
            return ip
    return cidr.network + 2
