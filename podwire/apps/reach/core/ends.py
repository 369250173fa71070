"""The ends of connections: groups of equal pods, and regions of addresses outside the cluster."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.conditions import Side
from podwire.apps.reach.core.influence import (
    NO_DOUBT,
    NO_PAIR_DOUBT,
    Doubt,
    PairDoubt,
    pair_doubt,
)
from podwire.apps.reach.core.ranges import (
    ALL_ADDRESSES,
    NONE,
    Ranges,
    one_port,
    partition,
    prefix,
    union,
)
from podwire.diagnosis.core.views.objects import container_ports, protocol_of
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Sequence

    from podwire.diagnosis.core.model.evidence import Object

# The annotation of a stand-in pod that names its workload, such as ``deployment/web``.
WORKLOAD: Final = "podwire.dev/workload"
# The annotation of a pod that represents the rest of the cluster; it has the name in the report.
STAND_IN: Final = "podwire.dev/stand-in"
# No machine can have these: "this network", loopback, a pod's gateway, multicast and broadcast.
RESERVED: Final = union(
    prefix(*Prefix.parse(cidr))
    for cidr in ("0.0.0.0/8", "127.0.0.0/8", "169.254.1.0/24", "224.0.0.0/3")
)


class EndLocation(NamedTuple):
    """A machine, and the address of a pod or an outside host on it."""

    node: str
    address: int


@dataclass(eq=False)
class End:
    """Pods that no rule tells apart, or a region of outside addresses.

    Pods on the host network are their node, so each node has its own end, with all of the
    node's ``addresses``.  ``name`` is "" for a pod that Podwire added for cluster DNS.
    """

    name: str
    locations: list[EndLocation]
    addresses: tuple[int, ...]
    pod: Object | None = None
    region: Ranges = NONE
    ingress: Side = field(default_factory=Side)
    egress: Side = field(default_factory=Side)
    # What the policies that are not enforced may do to its connections.
    doubt: Doubt = NO_DOUBT
    # Whether its pods are on the host network.
    is_host: bool = field(init=False)
    # The ports that its containers declare.
    declared: Ranges = field(init=False)

    def __post_init__(self) -> None:
        self.is_host = bool(dig(self.pod, "spec", "hostNetwork"))
        self.declared = declared_ports(self.pod or {})

    @property
    def is_stand_in(self) -> bool:
        """Whether it represents pods that are not in the input."""
        return is_stand_in(self.pod or {})

    @property
    def key(self) -> str | Ranges:
        """The region or the workload, by which a ``Table`` knows this end."""
        return self.region or self.name


def doubt_between(source: End | None, target: End | None) -> PairDoubt:
    """Return the doubts about the connections of two ends; None is a node or an outside host."""
    of_source = source.doubt if source else NO_DOUBT
    of_target = target.doubt if target else NO_DOUBT
    if of_source == of_target == NO_DOUBT:
        return NO_PAIR_DOUBT
    from_pod, to_pod = _is_on_pod_network(source), _is_on_pod_network(target)
    return pair_doubt(of_source, of_target, from_pod=from_pod, to_pod=to_pod)


def are_filtered(source: End, target: End) -> bool:
    """Return whether a connection passes the rules of two pods, one after the other."""
    is_between_pods = _is_on_pod_network(source) and _is_on_pod_network(target)
    return is_between_pods and bool(routes(source, target))


def _is_on_pod_network(end: End | None) -> bool:
    return end is not None and end.pod is not None and not end.is_host


def workload_of(pod: Object) -> str:
    """Return a name such as ``shop/deployment/web``, or "" for a pod that Podwire added."""
    owner = dig(pod, "metadata", "annotations", WORKLOAD)
    return f"{namespace_of(pod)}/{owner}" if owner else ""


def stand_in_of(pod: Object) -> str:
    """Return the name of a pod that represents the rest of the cluster, or else ""."""
    return dig(pod, "metadata", "annotations", STAND_IN) or ""


def is_stand_in(pod: Object) -> bool:
    """Return whether a pod represents the rest of the cluster."""
    return bool(stand_in_of(pod))


def declared_ports(pod: Object) -> Ranges:
    """Return the ports that a pod's containers declare."""
    declared = container_ports(pod)
    return union(one_port(protocol_of(port), port["containerPort"]) for port in declared)


def merged(pods: Sequence[End]) -> list[End]:
    """Merge the ends of single pods that have the same workload, settings and rules.

    Of each group, the pod with the lowest address remains, and gets the locations of the others.
    """
    # The rules of all pods treat the addresses within one part alike.  Both the pods and the spans
    # of the parts are visited in ascending order.
    spans = []
    for part, addresses in enumerate(partition(ALL_ADDRESSES, _peer_sets(pods))):
        for _, last in addresses.spans():
            spans.append((last, part))
    remaining_spans = iter(sorted(spans))
    last, part = next(remaining_spans)

    groups: dict[Hashable, End] = {}
    for end in sorted(pods, key=lambda end: end.locations[0].address):
        while last < end.locations[0].address:
            last, part = next(remaining_spans)
        first_of_group = groups.setdefault((part, _traits(end)), end)
        if first_of_group is not end:
            first_of_group.locations += end.locations
    return sorted(groups.values(), key=lambda end: (end.name, name_of(end.pod or {})))


def _traits(end: End) -> Hashable:
    """Return everything about a pod, except its address, that can affect its connections."""
    spec = dig(end.pod, "spec")
    # Even the labels that no policy reads can decide whether a Service selects the pod.
    labels = dig(end.pod, "metadata", "labels") or {}
    host = end.locations[0].node if end.is_host else ""
    return (
        end.name,
        frozenset(labels.items()),
        spec.get("serviceAccountName"),
        spec.get("dnsPolicy"),
        end.declared,
        end.ingress.conditions,
        end.egress.conditions,
        host,
        end.doubt,
    )


def _peer_sets(ends: Iterable[End]) -> set[Ranges]:
    """Return the sets of addresses that the rules of any end tell apart from the others."""
    sets = set()
    for end in ends:
        for condition in (*end.ingress.conditions, *end.egress.conditions):
            sets.add(condition.peers)
    return sets


def regions(
    ends: Iterable[End],
    used: Ranges,
    others: Sequence[Ranges],
    source_ranges: Iterable[Ranges] = (),
) -> list[Ranges]:
    """Split the addresses outside the cluster into regions that the rules of the ends treat alike.

    ``used`` are the cluster's own addresses.  If ``others`` has the regions of an earlier state,
    each new region lies within one of those, so that the two states can be compared.  The
    ``source_ranges`` of load balancers split the regions further.
    """
    whole = union(others) if others else ALL_ADDRESSES - RESERVED
    return partition(whole - used, [*_peer_sets(ends), *source_ranges, *others])


def routes(source: End, target: End) -> list[tuple[EndLocation, EndLocation]]:
    """Return a start and a goal for each way in which the rules can treat a connection.

    A pod needs only one goal, preferably on another node.  A node can always reach its own pods,
    so a source on the host network gets both a remote and a local goal, if the target has them.
    """
    start = source.locations[0]
    remote = []
    local = []
    for location in target.locations:
        if location.node == start.node:
            local.append(location)
        else:
            remote.append(location)
    if source.is_host and source is not target:
        return [(start, goal) for goal in (*remote[:1], *local[:1])]
    for goal in (*remote, *local):
        if goal != start:
            return [(start, goal)]
    return []
