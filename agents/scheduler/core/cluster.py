"""The scheduler's cache: nodes, and the resources that their pods use; pure.

A pod is counted on its node as soon as it is scheduled (assumed), long before the watch reports the
binding.  Without that, many pods created together would all get the same node. Source:
k8s.io/kubernetes/pkg/scheduler/internal/cache.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.scheduler.core.preferences import ZONE
from podwire.agents.scheduler.core.resources import amounts, nonzero_requests, pod_requests
from podwire.agents.scheduler.core.rules import Rules, rules_of
from podwire.emulator.kube.apimachinery.hostports import host_ports
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import controller_of, is_deleting, labels_of, uid_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.scheduler.core.findings import NodeAssessment
    from podwire.agents.scheduler.core.resources import Amounts
    from podwire.emulator.kube.apimachinery.hostports import HostPort

# For nodes that do not report a number of pods; the default of the kubelet's --max-pods.
DEFAULT_MAX_PODS = 110
# Metadata that a PodInfo depends on and that can change.
_COUNTED = ("labels", "ownerReferences", "deletionTimestamp")


class PodInfo(NamedTuple):
    """The fields of a pod that scheduling needs, computed once."""

    uid: str
    namespace: str
    name: str
    spec: Mapping[str, Any]
    requests: Amounts
    nonzero: tuple[int, int]
    host_ports: tuple[HostPort, ...]
    group: str
    """The owner's uid, or the pod's own; pods of one group are spread over nodes."""
    priority: int
    labels: Mapping[str, str]
    rules: Rules
    created: str
    signature: str
    """All that a node is asked for, in one text: pods with the same fit on the same nodes."""
    is_terminating: bool

    @property
    def key(self) -> str:
        """``namespace/name``."""
        return f"{self.namespace}/{self.name}"


def pod_info(pod: Mapping[str, Any]) -> PodInfo:
    """Read a pod."""
    spec = pod["spec"]
    owner = controller_of(pod)
    requests = {k: v for k, v in pod_requests(spec).items() if v}
    nonzero, ports = nonzero_requests(spec), host_ports(spec)
    chosen = [spec.get(field) for field in ("nodeName", "nodeSelector", "tolerations")]
    near = (spec.get("affinity") or {}).get("nodeAffinity")
    return PodInfo(
        uid=uid_of(pod),
        namespace=namespace_of(pod),
        name=name_of(pod),
        spec=spec,
        requests=requests,
        nonzero=nonzero,
        host_ports=ports,
        group=owner["uid"] if owner is not None else uid_of(pod),
        priority=int(spec.get("priority") or 0),
        labels=labels_of(pod),
        rules=rules_of(spec, namespace_of(pod), labels_of(pod)),
        created=pod["metadata"].get("creationTimestamp") or "",
        signature=repr((chosen, near, requests, nonzero, ports)),
        is_terminating=is_deleting(pod),
    )


class Nomination(NamedTuple):
    """A pod that made others leave a node, and their uids."""

    pod: PodInfo
    node: str
    victims: tuple[str, ...]


class NodeInfo:
    """One node and the sums over its pods."""

    __slots__ = (
        "allocatable",
        "findings",
        "groups",
        "name",
        "node",
        "nonzero",
        "pods",
        "requested",
        "zone",
    )

    def __init__(self, name: str) -> None:
        self.name = name
        self.node: Mapping[str, Any] | None = None
        """None if the node does not exist but has pods."""
        self.zone: str | None = None
        self.allocatable: Amounts = {}
        self.pods: dict[str, PodInfo] = {}
        self.requested: Counter[str] = Counter()
        self.nonzero: tuple[int, int] = (0, 0)
        self.groups: Counter[str] = Counter()
        # See ``findings.look``; every change of the above drops them.
        self.findings: dict[str, NodeAssessment] = {}

    def set_node(self, node: Mapping[str, Any] | None) -> None:
        """Set the node object."""
        self.node = node
        self.zone = None if node is None else labels_of(node).get(ZONE)
        self.findings.clear()
        status = (node or {}).get("status") or {}
        self.allocatable = amounts(status.get("allocatable") or status.get("capacity"))
        self.allocatable.setdefault("pods", DEFAULT_MAX_PODS)

    def copy(self) -> NodeInfo:
        """The same node, to try something."""
        found = NodeInfo(self.name)
        found.node, found.zone = self.node, self.zone
        found.allocatable, found.nonzero = self.allocatable, self.nonzero
        found.pods, found.groups = dict(self.pods), self.groups.copy()
        found.requested = self.requested.copy()
        return found

    def add(self, pod: PodInfo) -> None:
        """Count a pod."""
        self.pods[pod.uid] = pod
        self._count(pod, 1)

    def remove(self, uid: str) -> None:
        """Stop counting a pod."""
        pod = self.pods.pop(uid, None)
        if pod is not None:
            self._count(pod, -1)

    def _count(self, pod: PodInfo, sign: int) -> None:
        self.findings.clear()
        for name, value in pod.requests.items():
            self.requested[name] += sign * value
        self.nonzero = (
            self.nonzero[0] + sign * pod.nonzero[0],
            self.nonzero[1] + sign * pod.nonzero[1],
        )
        self.groups[pod.group] += sign
        if not self.groups[pod.group]:
            del self.groups[pod.group]


class ClusterState:
    """Nodes by name, in order of arrival, with assumed and confirmed pods."""

    def __init__(self) -> None:
        self._nodes: dict[str, NodeInfo] = {}
        # pod uid -> node name
        self._placed: dict[str, str] = {}
        self._assumed: dict[str, None] = {}
        # Placed pods with anti-affinity rules, and those that attract or repel others, by uid.
        self._anti_affinity_pods: dict[str, None] = {}
        self._attracting: dict[str, None] = {}
        self._nominations: dict[str, Nomination] = {}
        # By the namespace's name; filled only once a pod selects namespaces by their labels.
        self.namespace_labels: dict[str, Mapping[str, str]] = {}

    @property
    def has_anti_affinity(self) -> bool:
        """True if a placed or nominated pod has anti-affinity rules."""
        if self._anti_affinity_pods:
            return True
        if not self._nominations:
            return False
        return any(each.pod.rules.anti_affinity for each in self._nominations.values())

    def attracting(self) -> list[tuple[NodeInfo, PodInfo]]:
        """Placed pods whose own rules make other pods more or less welcome near them."""
        nodes = [(self._nodes[self._placed[uid]], uid) for uid in self._attracting]
        return [(info, info.pods[uid]) for info, uid in nodes]

    # -- pods that others make room for ------------------------------------------------------------

    def nominate(self, pod: PodInfo, node: str, victims: Iterable[str]) -> list[str]:
        """Keep a node's room for a pod until it is placed.

        Returns the uids of less important pods that had been promised the same node.
        """
        nominated = Nomination(pod, node, tuple(victims))
        less = [
            uid
            for uid, other in self._nominations.items()
            if other.node == node and other.pod.priority < pod.priority
        ]
        for uid in less:
            del self._nominations[uid]
        self._nominations[pod.uid] = nominated
        return less

    def withdraw(self, uid: str) -> None:
        """A pod does not wait for a node any more."""
        self._nominations.pop(uid, None)

    def nominated_node(self, uid: str) -> str:
        """Return the node on which other pods were preempted for a pod, or ""."""
        nominated = self._nominations.get(uid)
        return "" if nominated is None else nominated.node

    def waits_for_victims(self, uid: str) -> bool:
        """Whether pods that are to leave for this one are still there."""
        nominated = self._nominations.get(uid)
        return nominated is not None and any(each in self._placed for each in nominated.victims)

    def as_seen_by(self, pod: PodInfo, info: NodeInfo) -> NodeInfo:
        """The node with the pods it is promised to, unless ``pod`` is more important than they."""
        promised = [
            other.pod
            for other in self._nominations.values()
            if other.node == info.name
            and other.pod.uid != pod.uid
            and other.pod.priority >= pod.priority
        ]
        if not promised:
            return info
        fuller = info.copy()
        for other in promised:
            fuller.add(other)
        return fuller

    def all_as_seen_by(self, pod: PodInfo, nodes: Iterable[NodeInfo]) -> Iterable[NodeInfo]:
        """See ``as_seen_by``."""
        return (self.as_seen_by(pod, info) for info in nodes) if self._nominations else nodes

    # -- nodes and pods ----------------------------------------------------------------------------

    def nodes(self) -> list[NodeInfo]:
        """Nodes that exist."""
        return [info for info in self._nodes.values() if info.node is not None]

    def set_node(self, node: Mapping[str, Any]) -> None:
        """A node was added or changed."""
        self._node(name_of(node)).set_node(node)

    def remove_node(self, name: str) -> None:
        """A node was deleted; its pods are kept in case it is added again."""
        info = self._nodes.get(name)
        if info is not None:
            info.set_node(None)
            self._drop_if_empty(info)

    def assume(self, pod: PodInfo, node: str) -> None:
        """Count a pod on a node before the binding is confirmed."""
        self._place(pod, node)
        self._assumed[pod.uid] = None

    def forget(self, uid: str) -> None:
        """The binding of an assumed pod failed."""
        if uid in self._assumed:
            self.remove_pod(uid)

    def confirm(self, pod: PodInfo, node: str) -> None:
        """The API server reports the pod on a node."""
        self._place(pod, node)
        self._assumed.pop(pod.uid, None)

    def confirm_binding(self, old: Mapping[str, Any] | None, new: Mapping[str, Any]) -> bool:
        """Confirm an assumed pod that is bound and else as it was; False for all others.

        It counts already, so what was found on its node stays true.
        """
        uid, spec = uid_of(new), new["spec"]
        node = self._placed.get(uid)
        if old is None or uid not in self._assumed or node is None or spec["nodeName"] != node:
            return False
        pods = self._nodes[node].pods
        if pods[uid].spec is not old["spec"] or {**old["spec"], "nodeName": node} != spec:
            return False
        if any(old["metadata"].get(each) != new["metadata"].get(each) for each in _COUNTED):
            return False
        pods[uid] = pods.pop(uid)._replace(spec=spec)
        del self._assumed[uid]
        return True

    def mark_terminating(self, uid: str) -> None:
        """Record a placed pod's deletion; it uses its resources until it is gone."""
        if (node := self._placed.get(uid)) is not None:
            pods = self._nodes[node].pods
            pods[uid] = pods[uid]._replace(is_terminating=True)

    def remove_pod(self, uid: str) -> None:
        """A pod was deleted or has finished."""
        node = self._placed.pop(uid, None)
        self._assumed.pop(uid, None)
        self._anti_affinity_pods.pop(uid, None)
        self._attracting.pop(uid, None)
        if node is not None:
            self._nodes[node].remove(uid)
            self._drop_if_empty(self._nodes[node])

    def is_placed(self, uid: str) -> bool:
        """Whether a pod is assumed or confirmed on a node."""
        return uid in self._placed

    def _place(self, pod: PodInfo, node: str) -> None:
        if self._placed.get(pod.uid) != node:
            self.remove_pod(pod.uid)
        else:
            self._nodes[node].remove(pod.uid)
        self._placed[pod.uid] = node
        if pod.rules.anti_affinity:
            self._anti_affinity_pods[pod.uid] = None
        if pod.rules.affinity or pod.rules.preferred:
            self._attracting[pod.uid] = None
        self.withdraw(pod.uid)
        self._node(node).add(pod)

    def _node(self, name: str) -> NodeInfo:
        info = self._nodes.get(name)
        if info is None:
            info = self._nodes[name] = NodeInfo(name)
        return info

    def _drop_if_empty(self, info: NodeInfo) -> None:
        if info.node is None and not info.pods:
            self._nodes.pop(info.name, None)
