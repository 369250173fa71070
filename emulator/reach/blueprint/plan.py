"""Plans the cluster for an input: its cluster file, and the objects to create; pure."""

from __future__ import annotations

import functools
import json
from collections import defaultdict
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.agents.controllers.daemonset.core import eligible
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import abridged, counted
from podwire.emulator.cluster.spec.cluster_file import load_spec
from podwire.emulator.cluster.spec.fields import TOP, Fields
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import (
    annotations_of,
    key_of,
    labels_of,
    pod_address_of,
    pod_ips,
)
from podwire.emulator.net.addr import format_ip
from podwire.emulator.reach.blueprint.addresses import named_in
from podwire.emulator.reach.blueprint.cluster_file import ClusterFileBuilder, cluster_ip
from podwire.emulator.reach.blueprint.dns import find_dns
from podwire.emulator.reach.blueprint.nodes import choose_nodes, prefer_nodes
from podwire.emulator.reach.blueprint.objects import (
    POD_SECURITY,
    identity,
    plain,
    scopes,
    service_stages,
)
from podwire.emulator.reach.blueprint.stand_ins import StandIns
from podwire.emulator.reach.blueprint.workloads import (
    MAX_REPLICAS,
    around_pods,
    find_workloads,
    from_template,
    new_object,
)
from podwire.emulator.reach.core.ends import WORKLOAD
from podwire.emulator.reach.inputs.capacity import MAX_PODS, MAX_WORKLOADS
from podwire.emulator.reach.inputs.model import group_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from podwire.agents.networks import Pinning
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.reach.blueprint.dns import Dns
    from podwire.emulator.reach.blueprint.nodes import Node
    from podwire.emulator.reach.blueprint.objects import Identity
    from podwire.emulator.reach.blueprint.workloads import Workload
    from podwire.emulator.reach.inputs.model import Inputs

    Annotate = Callable[[Mapping[str, str], int | None], dict[str, str]]

# How many names an assumption lists.
MAX_NAMES: Final = 3
_POLICY_GROUPS: Final = ("networking.k8s.io", "policy.networking.k8s.io")
# These would replace the input's nodes, names or addresses.
_UNSUPPORTED: Final = ("racks", "routers", "links", "nodeNames")
_MERGED: Final = ("network", "nodeNetwork", "controlPlane", "etcd", "kubelet")


@dataclass(frozen=True)
class Blueprint:
    """A cluster file, and the objects to create in it, in ``stages`` that depend on each other.

    ``workloads`` has the origins of those that get pods, by namespace and ``deployment/web``.
    ``node_names`` maps the input's names of nodes to those in the cluster; few differ.
    ``api_node`` is the node from which the API server calls webhooks.
    """

    cluster: dict[str, Any]
    stages: tuple[tuple[Object, ...], ...]
    assumptions: tuple[str, ...]
    origins: Mapping[Identity, str]
    workloads: Mapping[tuple[str, str], str]
    node_names: Mapping[str, str]
    api_node: str
    pod_ranges: tuple[Prefix, ...]

    @property
    def objects(self) -> tuple[Object, ...]:
        """All objects, in the order of their creation."""
        return tuple(each for stage in self.stages for each in stage)


def plan(inputs: Inputs, cluster_file: Mapping[str, Any] | None = None) -> Blueprint:
    """Plan the cluster; the fields of ``cluster_file`` win.  Raises UsageError."""
    file = _checked(cluster_file or {})
    notes: list[str] = []
    workloads = find_workloads(inputs.documents)
    _check_size(len(workloads), MAX_WORKLOADS, "workloads")
    services = inputs.of_kind("Service", "")
    dns = None
    if Fields(file, TOP).boolean("dns", default=True):
        dns = find_dns(services, workloads, inputs.of_kind("ConfigMap"))
    added = [dns.added] if dns and dns.added else []
    nodes = choose_nodes(inputs.of_kind("Node", ""), [*workloads, *added], file)
    count = sum(
        len(e.pods) or (len(nodes) if e.kind == "DaemonSet" else e.replicas) for e in workloads
    )
    _check_size(count, MAX_PODS, "pods")
    notes += _about_workloads(workloads, nodes)
    pinned = _pod_addresses(workloads, nodes, notes)
    pinning = networks.pinning()(each.object for each in inputs.documents)
    given = (each.object for each in inputs.documents if group_of(each.object) in _POLICY_GROUPS)
    policies = [*(each for each in given if each["kind"].endswith("Policy")), *pinning.policies]
    builder = ClusterFileBuilder(inputs, file, list(nodes), set(pinned.values()), count, notes)
    cluster, ranges = builder.write(policies, pinning.ranges)
    if dns is not None:
        dns = _addressed(dns, services, ranges.services, cluster, notes)
        services = [e for e in services if identity(e) != identity(dns.service)] + [dns.service]
    pools = _with_network(cluster, builder, ranges.pods, pinning)
    _check_enforced(cluster, policies, is_pinning=builder.is_pinning)
    annotate: Annotate = pinning.annotations if builder.is_pinning else lambda *_: {}
    by_namespace = defaultdict(list)
    for service in services:
        by_namespace[namespace_of(service)].append(service)
    prefer_nodes([*workloads, *added], nodes)
    names = {each.name: each.machine for each in builder.nodes}
    stand_ins = StandIns(
        by_namespace,
        dns,
        names,
        builder.api_node if builder.nodes != nodes else "",
        POD_SECURITY in json.dumps(policies),
    )
    origins = {identity(each.object): each.origin for each in inputs.documents}
    made = [*_workload_objects([*workloads, *added], stand_ins, annotate, pinned, origins)]
    stages = [
        [*pools, *(dns.objects() if dns else ())],
        [each for each in made if each["kind"] == "Pod"],
        [each for each in made if each["kind"] not in ("Pod", "Deployment")],
        [each for each in made if each["kind"] == "Deployment"],
        *service_stages(services, inputs),
        # Last, because felix computes a node's policies again for each new pod.
        [plain(each, "spec") for each in policies],
    ]
    first = scopes(
        inputs,
        [e for stage in stages for e in stage],
        annotate,
        keeps_security=stand_ins.is_restricted,
    )
    return Blueprint(
        cluster,
        tuple(tuple(stage) for stage in (*first, *stages) if stage),
        tuple(notes),
        origins,
        {(e.namespace, e.label): e.origin for e in workloads if not _is_idle(e, nodes)},
        names,
        builder.api_node,
        tuple(ranges.pods),
    )


def _checked(cluster_file: Mapping[str, Any]) -> dict[str, Any]:
    file = {name: value for name, value in cluster_file.items() if value is not None}
    for name in filter(file.__contains__, _UNSUPPORTED):
        raise UsageError(f"{name}: cannot be combined with manifests or a dump; remove it")
    if file.get("ipFamily") == "ipv6":
        raise UsageError("ipFamily: manifests and dumps need IPv4; use ipv4 or dual")
    if isinstance(file.get("network"), str):
        file["network"] = {"type": file["network"]}
    for name in filter(file.__contains__, _MERGED):
        fields = Fields(file[name], name)
        file[name] = {each: file[name][each] for each in fields.names() if each in fields}
    return file


def _with_network(
    cluster: dict[str, Any], builder: ClusterFileBuilder, ranges: Sequence[Prefix], pinning: Pinning
) -> list[Object]:
    """Add the pod network's own fields to the cluster file, and return its objects."""
    if not builder.is_pinning:
        if builder.pod_ips:
            builder.notes.append(
                "Pods get new addresses, because this pod network cannot keep them."
            )
        return []
    if pinning.is_routed:
        cluster["nodeNetwork"].setdefault("shared", True)
    others = named_in([cluster[key] for key in ("controlPlane", "etcd", "nodeNetwork")])
    machines = {each.ip or 0 for each in builder.nodes} | {e.network for e in others if e.size == 1}
    cluster["network"], pools = pinning.configure(
        cluster["network"], ranges, machines, builder.pod_ips
    )
    return pools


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
    for policy in () if is_pinning else policies:
        if group_of(policy) != _POLICY_GROUPS[0] or not network.control_plane().enforces_policies:
            raise UsageError(
                f"network: with these settings, {network.name} does not enforce {policy['kind']} "
                f"{name_of(policy)}; use {networks.PINNING}"
            )


def _is_idle(workload: Workload, nodes: Sequence[Node]) -> bool:
    """Whether it is a DaemonSet that fits no node."""
    if workload.kind != "DaemonSet" or workload.pods:
        return False
    daemons = {"spec": {"template": workload.templates[0]}}
    return not any(eligible(daemons, each.as_object())[0] for each in nodes)


def _about_workloads(workloads: Sequence[Workload], nodes: Sequence[Node]) -> Iterator[str]:
    if assumed := [each.name for each in nodes if each.serves is not None and not each.ip]:
        yield f"{counted(len(assumed), 'node')} assumed: {abridged(assumed, MAX_NAMES)}."
    new = [each for each in workloads if not each.pods]
    for text, found in (
        (f"Only {MAX_REPLICAS} replicas run of", [e for e in new if e.asked > MAX_REPLICAS]),
        (
            "One pod runs, although none is requested, of",
            [e for e in new if not e.asked or dig(e.source, "spec", "suspend")],
        ),
        ("No node fits, so no pod runs, of", [e for e in new if _is_idle(e, nodes)]),
    ):
        if found:
            yield f"{text} {abridged([f'{e.namespace}/{e.label}' for e in found], MAX_NAMES)}."
    for node in (each for each in nodes if each.machine != each.name):
        yield f"The node {node.name} is called {node.machine}."


def _pod_addresses(
    workloads: Sequence[Workload], nodes: Sequence[Node], notes: list[str]
) -> dict[Identity, int]:
    """Return the addresses that pods keep; a duplicate stays with its first node or pod."""
    taken: set[int] = set()
    pinned: dict[Identity, int] = {}
    lost = []
    for node in (each for each in nodes if each.ip):
        if node.ip in taken:
            node.ip = None
            lost.append(node.name)
        taken.add(node.ip or 0)
    pods = [pod for each in workloads for pod in each.pods if pod_ips(pod)]
    for pod in (each for each in pods if not each["spec"].get("hostNetwork")):
        if (ip := pod_address_of(pod)) is None:
            raise UsageError(
                f"Pod {key_of(pod)} has only an IPv6 address; only IPv4 can be checked"
            )
        if ip in taken:
            lost.append(key_of(pod))
        else:
            taken.add(pinned.setdefault(identity(pod), ip))
    if lost:
        notes.append(f"New addresses replace the duplicate ones of {abridged(lost, MAX_NAMES)}.")
    if any(pod_address_of(pod, 6) for pod in pods):
        notes.append("The input is dual-stack; only its IPv4 addresses are kept.")
    return pinned


def _addressed(
    dns: Dns, services: Sequence[Object], cidr: Prefix, cluster: dict[str, Any], notes: list[str]
) -> Dns:
    """Give the Service of cluster DNS an address, and make the kubelets use it."""
    taken = {cluster_ip(each) for each in services}
    free = (ip for ip in range(cidr.network + 10, cidr.broadcast) if ip not in taken)
    address = format_ip(cluster_ip(dns.service) or next(free, cidr.network + 2))
    cluster["kubelet"] = {"clusterDNS": address, "clusterDomain": dns.domain} | cluster["kubelet"]
    service = {**dns.service, "spec": {**dns.service["spec"], "clusterIP": address}}
    if dns.added:
        labels = format_labels(service["spec"]["selector"])
        notes.append(
            f"Cluster DNS is assumed in {namespace_of(service)}, with the labels {labels}."
        )
    return replace(dns, service=service, domain=cluster["kubelet"]["clusterDomain"])


def _workload_objects(
    workloads: Sequence[Workload],
    stand_ins: StandIns,
    annotate: Annotate,
    pinned: Mapping[Identity, int],
    origins: dict[Identity, str],
) -> Iterator[Object]:
    """Yield the pods and controllers, and add their origins."""

    def stand_in(workload: Workload, given: Object, address: int | None = None) -> Object:
        annotations = annotate(annotations_of(given), address)
        if not (stand_ins.dns and workload is stand_ins.dns.added):
            annotations[WORKLOAD] = workload.label
        metadata = {"labels": dict(labels_of(given)), "annotations": annotations}
        return {"metadata": metadata, "spec": stand_ins.spec(workload, given)}

    def pin(workload: Workload, given: Object) -> Object:
        made = stand_in(workload, given, pinned.get(identity(given)))
        pod = new_object("Pod", workload.namespace, name_of(given), {}, made["spec"])
        pod["metadata"] |= made["metadata"]
        return pod

    pods: dict[str, list[Object]] = defaultdict(list)
    for workload in workloads:
        pods[workload.namespace] += workload.pods
    jobs = {(each.namespace, each.name) for each in workloads if each.kind == "Job"}
    for workload in workloads:
        replace_pod, others = functools.partial(stand_in, workload), pods[workload.namespace]
        if workload.pods:
            made = [*around_pods(workload, replace_pod, functools.partial(pin, workload), others)]
        else:
            made = [from_template(workload, replace_pod, jobs, others)]
        for each in made:
            origins.setdefault(identity(each), workload.origin)
        yield from made
