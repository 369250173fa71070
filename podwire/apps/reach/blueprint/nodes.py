"""Chooses the nodes: those of the input, or assumed ones on which its pods fit; pure.

Manifests rarely include Nodes, but their pods can require labels of nodes.  An assumed node then
gets the labels that a pod asks for, unless that would exclude a pod for which it was labeled
before.  In that case another node is added.  For example, two pods with the nodeSelectors
``disk=ssd`` and ``gpu=yes`` can share a node, while ``disk=ssd`` and ``disk=hdd`` need two.
"""

from __future__ import annotations

import hashlib
import math
import zlib
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.kubelet.core.node import node_labels
from podwire.cluster.spec.names import ROLES
from podwire.cluster.spec.node_fields import read_labels_and_taints
from podwire.cluster.spec.node_spec import MAX_NODE_NAME, node_entries
from podwire.cluster.spec.zones import ZONE_LABEL
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.hostports import container_ports
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.meta import ip_of_version, labels_of, node_ips
from podwire.emulator.kube.client.placement import matches_node_affinity, untolerated_taint
from podwire.emulator.spec.fields import Fields

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.emulator.kube.apimachinery.objects import Object

# Each pair of nodes has a BGP session, so the time of a start grows with the square.
MAX_NODES: Final = 150
ASSUMED_NODES: Final = 3
# A node's policies are recomputed for each of its pods, so more pods get more nodes.
PODS_PER_NODE: Final = 100
# Pods with the same host port need a node each.
MAX_NODES_FOR_PORTS: Final = 12
CLIENT: Final = "client-0"
HOSTNAME: Final = "kubernetes.io/hostname"
REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED: Final = "preferredDuringSchedulingIgnoredDuringExecution"
# The characters that a renamed node keeps before the checksum of its name.
_KEPT_NAME_LENGTH: Final = 50
# Keeps the user's pods off a node that was added for the API server.
ADDED_TAINT: Final = {"key": "podwire.dev/added", "effect": "NoSchedule"}


@dataclass
class Node:
    """A node by its name in the input; ``entry`` has further fields for the cluster file."""

    name: str
    ip: int | None = None
    labels: dict[str, str] = field(default_factory=dict)
    entry: dict[str, Any] = field(default_factory=dict)
    # The specs of the pods for which it got its labels; None if those are not assumed.
    serves: list[Object] | None = None

    @property
    def is_assumed(self) -> bool:
        """Whether its labels are assumed, and may be changed to fit pods."""
        return self.serves is not None

    @property
    def machine(self) -> str:
        """Its name in the cluster, where a few names are impossible."""
        if len(self.name) <= MAX_NODE_NAME and self.name not in (*ROLES, CLIENT):
            return self.name
        start = self.name[:_KEPT_NAME_LENGTH].rstrip(".-")
        return f"{start}-{zlib.crc32(self.name.encode()):x}"

    def as_object(self, more: Mapping[str, str] | None = None) -> Object:
        """Return the Node as the scheduler would see it with ``more`` labels."""
        labels = node_labels(self.name, {**self.labels, **(more or {})})
        return {"metadata": {"name": self.name, "labels": labels}, "spec": self.entry}

    def fits(self, spec: Object, more: Mapping[str, str] | None = None) -> bool:
        """Return whether a pod's node affinity allows this node, if it had ``more`` labels."""
        return matches_node_affinity(spec, self.as_object(more))


def choose_nodes(
    objects: Sequence[Object], workloads: Sequence[Workload], file: Mapping[str, Any]
) -> list[Node]:
    """Return the nodes, except one that is added for the API server; raises UsageError."""
    if objects and "nodes" in file:
        raise UsageError("nodes: the input has Nodes; remove the field or the option")
    listed = node_entries(file.get("nodes", ASSUMED_NODES))
    if isinstance(file.get("nodes"), list):
        given = [_of_file(index, item) for index, item in enumerate(listed)]
    else:
        given = list(map(_of_input, objects))
    nodes = {node.name: node for node in given}
    _add_named_nodes(nodes, workloads, by_selector=not given)
    if not given:
        # The pods of a dump show the addresses of their nodes.
        is_dump = any(node.ip for node in nodes.values())
        if not is_dump:
            _add_spare_nodes(nodes, workloads, len(listed), file)
        for workload in workloads:
            spec = workload.templates[0]["spec"]
            if not spec.get("nodeName"):
                _make_room(nodes, spec, 1 if is_dump else workload.replicas, file)
    if len(nodes) > MAX_NODES:
        raise UsageError(
            f"the input needs {len(nodes)} nodes, and at most {MAX_NODES} are supported; leave out "
            "the Nodes and Pods, and pass only the workloads"
        )
    return list(nodes.values())


def _add_named_nodes(
    nodes: dict[str, Node], workloads: Sequence[Workload], *, by_selector: bool
) -> None:
    """Add the nodes that pods name in ``nodeName``, and if ``by_selector`` also in selectors."""
    for workload in workloads:
        for template in workload.templates:
            spec = template["spec"]
            name = spec.get("nodeName")
            if not name and by_selector:
                name = _selected_name(spec)
            if name:
                node = nodes.setdefault(name, Node(name, serves=[]))
                node.ip = node.ip or ip_of_version([dig(template, "status", "hostIP") or ""], 4)
                _adapt(node, spec, variant=0)


def _add_spare_nodes(
    nodes: dict[str, Node], workloads: Sequence[Workload], count: int, file: Mapping[str, Any]
) -> None:
    """Add nodes until there are ``count``; more if the pods need them and the file sets none."""
    if "nodes" not in file:
        pod_count = sum(workload.replicas for workload in workloads)
        count = max(count, math.ceil(pod_count / PODS_PER_NODE))
        count = max(count, min(_most_users_of_a_host_port(workloads), MAX_NODES_FOR_PORTS))
    while len(nodes) < count:
        node = _spare(nodes, file)
        nodes[node.name] = node


def _most_users_of_a_host_port(workloads: Sequence[Workload]) -> int:
    """Return the largest number of pods, except those of DaemonSets, that have one host port."""
    users: Counter[tuple[int, str]] = Counter()
    for workload in workloads:
        if workload.kind == "DaemonSet":
            continue
        spec = workload.templates[0]["spec"]
        field_name = "containerPort" if spec.get("hostNetwork") else "hostPort"
        for port in container_ports(spec):
            if number := port.get(field_name):
                users[number, port.get("protocol") or "TCP"] += workload.replicas
    return max(users.values(), default=0)


def prefer_nodes(workloads: Sequence[Workload], nodes: Sequence[Node]) -> None:
    """Choose nodes by each workload's name, so that other workloads do not change its placement.

    Otherwise the scheduler could move an unchanged workload between the two states of a diff.
    """
    for workload in workloads:
        if workload.pods or workload.kind == "DaemonSet":
            continue
        spec = workload.templates[0]["spec"]
        has_preference = any(PREFERRED in rules for rules in spec.get("affinity", {}).values())
        if spec.get("nodeName") or has_preference:
            continue
        ranked = _ranked(nodes, f"{workload.namespace}/{workload.label}")
        workload.preferred = _in_separate_zones(ranked, spec, workload.replicas)


def _in_separate_zones(ranked: Sequence[Node], spec: Object, count: int) -> list[str]:
    """Return the first ``count`` nodes that can run a pod; assumed ones first fill all zones."""
    chosen: list[Node] = []
    in_used_zones = []
    for node in ranked:
        if len(chosen) == count:
            break
        if not _can_run(node, spec):
            continue
        used_zones = [other.labels.get(ZONE_LABEL) for other in chosen]
        if node.is_assumed and node.labels.get(ZONE_LABEL) in used_zones:
            in_used_zones.append(node)
        else:
            chosen.append(node)
    return [node.machine for node in (*chosen, *in_used_zones)][:count]


def _ranked(nodes: Sequence[Node], key: str) -> list[Node]:
    """Return the nodes in an order that depends only on the key (rendezvous hashing)."""
    return sorted(nodes, key=lambda node: hashlib.sha256(f"{key} {node.name}".encode()).digest())


def _can_run(node: Node, spec: Object) -> bool:
    if not node.entry.get("schedulable", True):
        return False
    if untolerated_taint(items(spec, "tolerations"), items(node.entry, "taints")):
        return False
    return node.fits(spec)


def _of_input(obj: Object) -> Node:
    """Convert a Node object; raises UsageError if it has only IPv6 addresses."""
    all_addresses = (entry["address"] for entry in items(obj, "status", "addresses"))
    ip = ip_of_version(node_ips(obj) or all_addresses, 4)
    if node_ips(obj) and ip is None:
        raise UsageError(f"Node {name_of(obj)} has only IPv6 addresses; only IPv4 can be checked")
    taints = []
    for taint in items(obj, "spec", "taints"):
        # Every node is healthy here, and the control plane sets these taints again if it is not.
        if not taint["key"].startswith("node.kubernetes.io/"):
            taints.append({key: taint[key] for key in ("key", "value", "effect") if taint.get(key)})
    entry = {"taints": taints, "schedulable": not dig(obj, "spec", "unschedulable")}
    return Node(name_of(obj), ip, dict(labels_of(obj)), entry)


def _of_file(index: int, item: Any) -> Node:
    """Convert an item of the cluster file's ``nodes``, which is a name or a mapping."""
    entry = {"name": item} if isinstance(item, str) else item
    fields = Fields(entry, f"nodes[{index}]")
    addresses = [cidr.partition("/")[0] for cidr in fields.text("ip", "").split(",")]
    name = fields.text("name", f"node-{index}")
    labels, _ = read_labels_and_taints(fields)
    return Node(name, ip_of_version(addresses, 4), labels, entry)


def _spare(nodes: Mapping[str, Node], file: Mapping[str, Any]) -> Node:
    """Return a new assumed node with the first free name, in the next zone."""
    number = 0
    while f"node-{number}" in nodes:
        number += 1
    node = Node(f"node-{number}", serves=[])
    if "zones" not in file:
        node.labels[ZONE_LABEL] = f"zone-{len(nodes) % ASSUMED_NODES}"
    return node


def _make_room(nodes: dict[str, Node], spec: Object, count: int, file: Mapping[str, Any]) -> None:
    """Label or add nodes until ``count`` of them fit a pod, if that is possible."""
    fitting = len([node for node in nodes.values() if node.fits(spec)])
    for node in nodes.values():
        if node.fits(spec):
            # This only records the pod, so that later labels do not exclude it.
            _adapt(node, spec, variant=0)
        elif fitting < count and _adapt(node, spec, variant=fitting):
            fitting += 1
    for variant in range(fitting, count):
        node = _spare(nodes, file)
        node.labels |= _wanted_labels(spec, variant)
        if not _selected_name(spec) and _adapt(node, spec, variant):
            nodes[node.name] = node


def _adapt(node: Node, spec: Object, variant: int) -> bool:
    """Give an assumed node the labels that a pod asks for, unless that excludes other pods.

    Return whether the node is assumed and now fits the pod.
    """
    if node.serves is None:
        return False
    missing = {}
    if not node.fits(spec):
        for key, value in _wanted_labels(spec, variant).items():
            if key not in node.labels:
                missing[key] = value
    if missing and not all(node.fits(served, missing) for served in (spec, *node.serves)):
        return False
    node.labels |= missing
    node.serves.append(spec)
    return node.fits(spec)


def _first_term(spec: Object) -> Object:
    """Return the first of the alternatives in a pod's required node affinity."""
    terms = items(spec, "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms")
    return terms[0] if terms else {}


def _wanted_labels(spec: Object, variant: int) -> dict[str, str]:
    """Return labels that satisfy a pod; ``variant`` chooses among alternative values."""
    labels = {}
    for expression in items(_first_term(spec), "matchExpressions"):
        key, operator = expression["key"], expression["operator"]
        values = expression.get("values") or ["true"]
        if operator in ("In", "Exists"):
            labels[key] = values[variant % len(values)]
        elif operator == "Gt" and values[0].isdecimal():
            labels[key] = str(int(values[0]) + 1)
        elif operator == "Lt" and values[0].isdecimal():
            labels[key] = "0"
    labels |= spec.get("nodeSelector") or {}
    labels.pop(HOSTNAME, None)
    return labels


def _selected_name(spec: Object) -> str:
    """Return the node that a pod's selector or affinity names; "" if none."""
    if name := dig(spec, "nodeSelector", HOSTNAME):
        return str(name)
    term = _first_term(spec)
    for expression in (*items(term, "matchExpressions"), *items(term, "matchFields")):
        if expression["key"] in (HOSTNAME, "metadata.name") and expression["operator"] == "In":
            return str(expression["values"][0])
    return ""


def node_name_term(operator: str, name: str) -> Object:
    """Return the expression for ``matchFields`` that is ``In`` or ``NotIn`` one node."""
    return {"key": "metadata.name", "operator": operator, "values": [name]}
