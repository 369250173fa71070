"""The ends of connections: groups of equal pods, and regions of addresses outside the cluster."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.diagnosis.core.objects import container_ports, protocol_of
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.net.addr import Prefix
from podwire.emulator.reach.core.conditions import Side
from podwire.emulator.reach.core.ranges import (
    ALL_ADDRESSES,
    NONE,
    Ranges,
    one_port,
    partition,
    prefix,
    union,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Object

WORKLOAD: Final = "podwire.dev/workload"
# No machine can have these: "this network", loopback, a pod's gateway, multicast and broadcast.
RESERVED: Final = union(
    prefix(*Prefix.parse(each))
    for each in ("0.0.0.0/8", "127.0.0.0/8", "169.254.1.0/24", "224.0.0.0/3")
)


class EndLocation(NamedTuple):
    """A machine, and the address of a pod or an outside host on it."""

    node: str
    address: int


@dataclass(eq=False)
class End:
    """Pods that no rule tells apart, or a region of outside addresses.

    Pods on the host network are their node, so each node has its own end, with all of the
    node's ``addresses``.  ``name`` is "" for a pod that Podwire added.
    """

    name: str
    locations: list[EndLocation]
    addresses: tuple[int, ...]
    pod: Object | None = None
    region: Ranges = NONE
    ingress: Side = field(default_factory=Side)
    egress: Side = field(default_factory=Side)
    # Whether a policy that is not enforced may select it.
    is_unknown: bool = False
    is_host: bool = field(init=False)
    declared: Ranges = field(init=False)

    def __post_init__(self) -> None:
        self.is_host = bool(dig(self.pod, "spec", "hostNetwork"))
        self.declared = declared_ports(self.pod or {})

    @property
    def key(self) -> str | Ranges:
        """What identifies it in a ``Table``."""
        return self.region or self.name


def workload_of(pod: Object) -> str:
    """Return a name such as ``shop/deployment/web``, or "" for a pod that Podwire added."""
    owner = dig(pod, "metadata", "annotations", WORKLOAD)
    return f"{namespace_of(pod)}/{owner}" if owner else ""


def declared_ports(pod: Object) -> Ranges:
    """Return the ports that a pod's containers declare."""
    return union(one_port(protocol_of(e), e["containerPort"]) for e in container_ports(pod))


def merged(pods: Sequence[End]) -> list[End]:
    """Merge the ends of single pods that have the same workload, settings and rules."""
    conditions = (c for each in pods for side in (each.ingress, each.egress) for c in side[0])
    parts = partition(ALL_ADDRESSES, {each.peers for each in conditions})
    part_at = sorted((span, index) for index, each in enumerate(parts) for span in each.spans())
    groups: dict[object, End] = {}
    at = 0
    for end in sorted(pods, key=lambda each: each.locations[0].address):
        while part_at[at][0][1] < end.locations[0].address:
            at += 1
        spec = dig(end.pod, "spec")
        settings = spec.get("serviceAccountName"), spec.get("dnsPolicy"), end.declared
        sides = end.ingress.conditions, end.egress.conditions
        # Even the labels that no policy reads can decide whether a Service selects the pod.
        labels = tuple(sorted((dig(end.pod, "metadata", "labels") or {}).items()))
        node = end.locations[0].node if end.is_host else ""
        key = end.name, labels, settings, sides, part_at[at][1], node, end.is_unknown
        if (first := groups.setdefault(key, end)) is not end:
            first.locations += end.locations
    return sorted(groups.values(), key=lambda each: (each.name, name_of(each.pod or {})))


def regions(ends: Iterable[End], used: Ranges, others: Sequence[Ranges]) -> list[Ranges]:
    """Split the addresses that the cluster does not use, or else ``others``, as the rules do."""
    conditions = (c for each in ends for side in (each.ingress, each.egress) for c in side[0])
    whole = union(others) if others else ALL_ADDRESSES - RESERVED
    return partition(whole - used, [*(e.peers for e in conditions), *others])


def routes(source: End, target: End) -> Iterator[tuple[EndLocation, EndLocation]]:
    """Yield one pair of places for each way in which the rules can treat a connection.

    A node can always reach its own pods, so for the host network there are up to two.
    """
    start = source.locations[0]
    local = [each for each in target.locations if each.node == start.node]
    remote = [each for each in target.locations if each.node != start.node]
    if source.is_host and source is not target:
        yield from ((start, each) for each in (*remote[:1], *local[:1]))
    else:
        yield from [(start, each) for each in (*remote, *local) if each != start][:1]
