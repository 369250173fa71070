"""Chooses the nodes: those of the input, or assumed ones on which its pods fit; pure."""

from __future__ import annotations

import hashlib
import itertools
import zlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.kubelet.core.node import node_labels
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.fields import Fields
from podwire.emulator.cluster.spec.names import ROLES
from podwire.emulator.cluster.spec.node_fields import read_labels_and_taints
from podwire.emulator.cluster.spec.node_spec import MAX_NODE_NAME, node_entries
from podwire.emulator.cluster.spec.zones import ZONE_LABEL
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.meta import ip_of_version, labels_of, node_ips
from podwire.emulator.kube.client.placement import matches_node_affinity, untolerated_taint

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.reach.blueprint.workloads import Workload

# Each pair of nodes has a BGP session, so the time of a start grows with the square.
MAX_NODES: Final = 150
ASSUMED_NODES: Final = 3
# A node's policies are recomputed for each of its pods, so more pods get more nodes.
PODS_PER_NODE: Final = 100
CLIENT: Final = "client-0"
HOSTNAME: Final = "kubernetes.io/hostname"
REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED: Final = "preferredDuringSchedulingIgnoredDuringExecution"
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
    def machine(self) -> str:
        """Its name in the cluster, where a few names are impossible."""
        if len(self.name) <= MAX_NODE_NAME and self.name not in (*ROLES, CLIENT):
            return self.name
        return f"{self.name[:50].rstrip('.-')}-{zlib.crc32(self.name.encode()):x}"

    def as_object(self, more: Mapping[str, str] | None = None) -> Object:
        """Return the Node as the scheduler would see it with ``more`` labels."""
        labels = node_labels(self.name, {**self.labels, **(more or {})})
        return {"metadata": {"name": self.name, "labels": labels}, "spec": self.entry}

    def fits(self, spec: Object, more: Mapping[str, str] | None = None) -> bool:
        """Whether the node affinity of a pod allows the node, if that had ``more`` labels."""
        return matches_node_affinity(spec, self.as_object(more))


def choose_nodes(
    objects: Sequence[Object], workloads: Sequence[Workload], file: Mapping[str, Any]
) -> list[Node]:
    """Return the nodes, except one that is added for the API server; raises UsageError."""
    if objects and "nodes" in file:
        raise UsageError("nodes: the input has Nodes; remove the field or the option")
    listed = node_entries(file.get("nodes", ASSUMED_NODES))
    given = [*map(_of_input, objects)]
    if isinstance(file.get("nodes"), list):
        given = [*itertools.starmap(_of_file, enumerate(listed))]
    nodes = {each.name: each for each in given}
    for template in (each for workload in workloads for each in workload.templates):
        if name := template["spec"].get("nodeName") or ("" if given else _named(template["spec"])):
            node = nodes.setdefault(name, Node(name, serves=[]))
            node.ip = node.ip or ip_of_version([dig(template, "status", "hostIP") or ""], 4)
            _adapt(node, template["spec"], 0)
    is_dump = any(each.ip for each in nodes.values())
    if not given and not is_dump:
        count = max(len(listed), -(-sum(each.replicas for each in workloads) // PODS_PER_NODE))
        while len(nodes) < (len(listed) if "nodes" in file else count):
            node = _spare(nodes, file)
            nodes[node.name] = node
    for workload in () if given else workloads:
        if not (spec := workload.templates[0]["spec"]).get("nodeName"):
            _make_room(nodes, spec, 1 if is_dump else workload.replicas, file)
    if len(nodes) > MAX_NODES:
        raise UsageError(
            f"the input needs {len(nodes)} nodes, and at most {MAX_NODES} are supported; leave out "
            "the Nodes and Pods, and pass only the workloads"
        )
    return list(nodes.values())


def prefer_nodes(workloads: Sequence[Workload], nodes: Sequence[Node]) -> None:
    """Choose nodes by each workload's name, so that other workloads do not change its placement."""
    for workload in (each for each in workloads if not each.pods and each.kind != "DaemonSet"):
        spec, key = workload.templates[0]["spec"], f"{workload.namespace}/{workload.label}"
        if spec.get("nodeName") or any(PREFERRED in e for e in spec.get("affinity", {}).values()):
            continue
        ranked = sorted(nodes, key=lambda e: hashlib.sha256(f"{key} {e.name}".encode()).digest())
        usable = (
            each.machine
            for each in ranked
            if each.entry.get("schedulable", True)
            and not untolerated_taint(items(spec, "tolerations"), items(each.entry, "taints"))
            and each.fits(spec)
        )
        workload.preferred = [*itertools.islice(usable, workload.replicas)]


def _of_input(obj: Object) -> Node:
    others = (each["address"] for each in items(obj, "status", "addresses"))
    ip = ip_of_version(node_ips(obj) or others, 4)
    if node_ips(obj) and ip is None:
        raise UsageError(f"Node {name_of(obj)} has only IPv6 addresses; only IPv4 can be checked")
    # Every node is healthy here, and the control plane sets these taints again if it is not.
    taints = [
        {key: each[key] for key in ("key", "value", "effect") if each.get(key)}
        for each in items(obj, "spec", "taints")
        if not each["key"].startswith("node.kubernetes.io/")
    ]
    entry = {"taints": taints, "schedulable": not dig(obj, "spec", "unschedulable")}
    return Node(name_of(obj), ip, dict(labels_of(obj)), entry)


def _of_file(index: int, item: Any) -> Node:
    entry = {"name": item} if isinstance(item, str) else item
    fields = Fields(entry, f"nodes[{index}]")
    ip = ip_of_version((each.partition("/")[0] for each in fields.text("ip", "").split(",")), 4)
    return Node(fields.text("name", f"node-{index}"), ip, read_labels_and_taints(fields)[0], entry)


def _spare(nodes: Mapping[str, Node], file: Mapping[str, Any]) -> Node:
    name = next(name for at in itertools.count() if (name := f"node-{at}") not in nodes)
    zone = {} if "zones" in file else {ZONE_LABEL: f"zone-{len(nodes) % ASSUMED_NODES}"}
    return Node(name, labels=zone, serves=[])


def _make_room(nodes: dict[str, Node], spec: Object, count: int, file: Mapping[str, Any]) -> None:
    """Label or add nodes until ``count`` of them fit a pod, if that is possible."""
    fitting = sum(each.fits(spec) for each in nodes.values())
    for node in nodes.values():
        if node.fits(spec):
            _adapt(node, spec, 0)
        elif fitting < count:
            fitting += _adapt(node, spec, fitting)
    for index in range(fitting, count):
        node = _spare(nodes, file)
        node.labels |= _wanted(spec, index)
        if not _named(spec) and _adapt(node, spec, index):
            nodes[node.name] = node


def _adapt(node: Node, spec: Object, index: int) -> bool:
    """Give an assumed node the labels that a pod asks for, unless that excludes other pods."""
    if node.serves is None:
        return False
    more = (
        {}
        if node.fits(spec)
        else {k: v for k, v in _wanted(spec, index).items() if k not in node.labels}
    )
    if more and not all(node.fits(each, more) for each in (spec, *node.serves)):
        return False
    node.labels |= more
    node.serves.append(spec)
    return node.fits(spec)


def _first_term(spec: Object) -> Object:
    return next(iter(items(spec, "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms")), {})


def _wanted(spec: Object, index: int) -> dict[str, str]:
    """Return labels that satisfy a pod; ``index`` chooses among alternative values."""
    labels = {}
    for each in items(_first_term(spec), "matchExpressions"):
        values = each.get("values") or ["true"]
        if each["operator"] in ("In", "Exists"):
            labels[each["key"]] = values[index % len(values)]
        elif each["operator"] in ("Gt", "Lt") and values[0].isdecimal():
            labels[each["key"]] = str(int(values[0]) + 1 if each["operator"] == "Gt" else 0)
    labels |= spec.get("nodeSelector") or {}
    labels.pop(HOSTNAME, None)
    return labels


def _named(spec: Object) -> str:
    """Return the node that a pod's selector or affinity names; "" if none."""
    term = _first_term(spec)
    named = (
        each["values"][0]
        for each in (*items(term, "matchExpressions"), *items(term, "matchFields"))
        if each["key"] in (HOSTNAME, "metadata.name") and each["operator"] == "In"
    )
    return str(dig(spec, "nodeSelector", HOSTNAME) or next(named, ""))
