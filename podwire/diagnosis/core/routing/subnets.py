"""Explains the exhaustion of a pod range from which the nodes claim subnets on demand.

With gossip routing, a node claims one subnet when it starts, and more when its pods need them.  It
releases an additional subnet that has become empty.  If no subnet is free, two things can go wrong:
a full node cannot start more pods, and a new node shares its only subnet with another one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.model.evidence import has_lost_sandbox
from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.model.obstacle import (
    Breaks,
    Obstacle,
    breaking_routes,
    in_natural_order,
    listed,
)
from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.net.addr import Prefix, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding

# A remedy deletes at most this many pods, so that its command stays readable.
MAX_PODS_DELETED: Final = 32
# The controllers whose new pods the scheduler can place on another node.
_RESCHEDULING: Final = ("ReplicaSet", "ReplicationController", "StatefulSet", "Job")


class ExhaustedRange(NamedTuple):
    """An IPv4 pod range without a free subnet."""

    prefix: Prefix
    # The subnets of each node, in the order of its claims, each with its pods.
    claims: Mapping[str, Mapping[Prefix, Sequence[Object]]]
    # The claims that each node knows it has lost.
    lost: Mapping[str, Sequence[str]]
    # The pods of each node that would take an address as soon as one is free.
    waiting: Mapping[str, Sequence[Object]]

    @property
    def summary(self) -> str:
        """A clause that states the exhaustion."""
        count = len(_claimed_subnets(self.claims))
        return f"all {count} subnets of podCIDR {self.prefix} are in use"

    @property
    def enlargement(self) -> str:
        """The remedy that adds subnets, as a clause."""
        return f"recreate the cluster with a network.podCIDR larger than /{self.prefix.length}"

    def owner(self, subnet: Prefix) -> str:
        """Return the node that keeps a subnet: the first claimant by name that has not lost it."""
        claimants = (name for name, subnets in self.claims.items() if subnet in subnets)
        return min(claimants, key=lambda name: (str(subnet) in self.lost[name], name))

    def free_addresses(self, node: str) -> int:
        """Return how many more pods fit on a node, which has one address of each subnet itself."""
        free = 0
        for subnet, pods in self.claims[node].items():
            if self.owner(subnet) == node:
                free += subnet.size - 1 - len(pods)
        return free


class _Claim(NamedTuple):
    """A subnet of a node, and the pods that are in it or would move into it."""

    node: str
    subnet: Prefix
    pods: Sequence[Object]


def exhausted_range(evidence: Evidence) -> ExhaustedRange | None:
    """Return the pod range if the members of a gossip cluster have claimed all of its subnets."""
    if 4 not in evidence.versions:
        return None
    return evidence.of_version(4).derived(_exhausted_range)


def _exhausted_range(evidence: Evidence) -> ExhaustedRange | None:
    claims: dict[str, dict[Prefix, list[Object]]] = {}
    lost: dict[str, list[str]] = {}
    for name, node in evidence.nodes.items():
        if node["member_list"]:
            claims[name] = {Prefix.parse(subnet): [] for subnet in node["subnets"]}
            lost[name] = node["member_list"]["lost_subnets"]
    if not claims:
        return None
    pod_range = Prefix.parse(evidence.pod_cidr)
    if sum(subnet.size for subnet in _claimed_subnets(claims)) < pod_range.size:
        return None

    for pod in filter(_holds_address, evidence.all("Pod")):
        address = parse_address(pod["status"]["podIP"])
        for subnet, pods in claims.get(pod["spec"]["nodeName"], {}).items():
            if address in subnet:
                pods.append(pod)
    waiting: dict[str, list[Object]] = {name: [] for name in claims}
    for pod in filter(_needs_address, evidence.all("Pod")):
        waiting.get(dig(pod, "spec", "nodeName"), []).append(pod)
    return ExhaustedRange(pod_range, claims, lost, waiting)


def _claimed_subnets(claims: Mapping[str, Iterable[Prefix]]) -> set[Prefix]:
    return set[Prefix]().union(*claims.values())


def _holds_address(pod: Object) -> bool:
    return bool(dig(pod, "status", "podIP")) and not is_finished(pod) and not has_lost_sandbox(pod)


def _needs_address(pod: Object) -> bool:
    if dig(pod, "spec", "hostNetwork") or dig(pod, "metadata", "deletionTimestamp"):
        return False
    return not is_finished(pod) and not _holds_address(pod)


def remedy_for_waiting(exhausted: ExhaustedRange, pods: Sequence[Object]) -> str:
    """Return the remedy for the pods of one node that get no address."""
    free = {name: exhausted.free_addresses(name) for name in exhausted.claims}
    roomiest = max(in_natural_order(free), key=lambda name: free[name])
    fit_elsewhere = free[roomiest] >= len(pods)

    if fit_elsewhere and all(map(_is_replaced_elsewhere, pods)):
        too_full = [name for name in free if free[name] < len(pods)]
        action = f"Move them to a node with free addresses, such as {roomiest}"
        return _with_deletion(f"{action}, or {exhausted.enlargement}", pods, cordoned=too_full)

    if any(items(pod, "metadata", "ownerReferences") for pod in pods):
        # Deleting them would not help, because their controller creates them again.
        node = pods[0]["spec"]["nodeName"]
        return f"Run {counted(len(pods), 'fewer pod')} on {node}, or {exhausted.enlargement}."

    action = "Delete the pods that do not fit"
    if fit_elsewhere:
        action += f" ({roomiest} has room for {free[roomiest]})"
    return _with_deletion(f"{action}, or {exhausted.enlargement}", pods)


def shared_subnets(evidence: Evidence, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Yield the nodes that cannot release a subnet that another node owns."""
    exhausted = exhausted_range(evidence)
    if exhausted is None:
        return
    breaking = breaking_routes(roots)
    for name in exhausted.claims:
        finding = describe_sharing(exhausted, name)
        # During a partition, the nodes cannot know about each other's claims.
        if finding and not any(root.separates(name, finding.peer) for root in breaking):
            yield Obstacle(finding, Breaks.PODS, nodes=frozenset([name]))


def describe_sharing(exhausted: ExhaustedRange, node: str) -> Finding | None:
    """Return the finding for a node whose only subnet belongs to another node, or None."""
    subnets = list(exhausted.claims.get(node, ()))
    if len(subnets) != 1:
        return None
    owner = exhausted.owner(subnets[0])
    if owner == node:
        return None
    return about_machine(
        FindingKind.NO_FREE_SUBNET,
        Depth.CONFIGURATION,
        node,
        problem=f"{node} uses {owner}'s subnet {subnets[0]}, because {exhausted.summary}",
        so=f"{node}'s pods are unreachable, and new ones get no address",
        remedy=_how_to_free_a_subnet(exhausted),
        peer=owner,
    )


def _how_to_free_a_subnet(exhausted: ExhaustedRange) -> str:
    """Return the remedy that empties the least used subnet that a node would release."""
    releasable = []
    for node, subnets in exhausted.claims.items():
        # New pods would fill the first subnet again.
        for subnet in list(subnets)[1:]:
            pods = subnets[subnet]
            # The waiting pods are deleted first, or they would take the freed addresses.
            successors = exhausted.waiting[node] if pods else ()
            releasable.append(_Claim(node, subnet, [*successors, *pods]))
    if not releasable:
        return f"Remove a node, or {exhausted.enlargement}."

    node, subnet, pods = min(releasable, key=lambda claim: len(claim.pods))
    if not pods:
        return f"Wait until {node} releases its empty subnet {subnet}."
    names = listed([name_of(pod) for pod in pods], "pods")
    action = f"Delete {names}, so that {node} releases {subnet}, or {exhausted.enlargement}"
    if any(map(_is_replaced_elsewhere, pods)):
        return _with_deletion(action, pods, cordoned=[node])
    return _with_deletion(action, pods)


def _is_replaced_elsewhere(pod: Object) -> bool:
    """Return whether the scheduler chooses the node of the pod that replaces this one."""
    owners = items(pod, "metadata", "ownerReferences")
    return any(owner["kind"] in _RESCHEDULING for owner in owners)


def _with_deletion(action: str, pods: Sequence[Object], cordoned: Sequence[str] = ()) -> str:
    """Append the commands that cordon nodes and delete pods, unless the pods are too many."""
    if len(pods) > MAX_PODS_DELETED:
        return f"{action}."
    commands = []
    if cordoned:
        commands.append(Command("kubectl cordon", tuple(in_natural_order(cordoned))))
    by_namespace = by_key((namespace_of(pod), f"pod/{name_of(pod)}") for pod in pods)
    for namespace, names in by_namespace.items():
        option = () if namespace == "default" else ("-n", namespace)
        commands.append(Command("kubectl delete", (*option, *names)))
    return Remedy(action, *commands)
