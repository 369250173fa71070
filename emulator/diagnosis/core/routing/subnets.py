"""Explains the exhaustion of a pod range from which the nodes claim subnets on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.commands import Command
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.diagnosis.core.evidence import has_lost_sandbox
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import Breaks, Obstacle, in_natural_order, listed
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.net.addr import Prefix, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding

# A remedy deletes at most this many pods, so that its command stays readable.
MAX_PODS_DELETED: Final = 32
# The controllers whose new pods the scheduler can place on another node.
_RESCHEDULING: Final = ("ReplicaSet", "ReplicationController", "StatefulSet", "Job")


class ExhaustedRange(NamedTuple):
    """An IPv4 pod range without a free subnet."""

    prefix: Prefix
    # The subnets of each node, in the order of its claims, each with its pods.
    claims: Mapping[str, Mapping[Prefix, Sequence[Object]]]

    @property
    def summary(self) -> str:
        """A clause that states the exhaustion."""
        count = len({subnet for own in self.claims.values() for subnet in own})
        return f"all {count} subnets of podCIDR {self.prefix} are in use"

    @property
    def enlargement(self) -> str:
        """The remedy that adds subnets, as a clause."""
        return f"recreate the cluster with a network.podCIDR larger than /{self.prefix.length}"

    def owners(self, subnet: Prefix) -> list[str]:
        """Return the nodes that claim a subnet; the first one keeps it."""
        return sorted(name for name, own in self.claims.items() if subnet in own)

    def free_addresses(self, node: str) -> int:
        """Return how many more pods fit on a node, which has one address of each subnet itself."""
        return sum(
            subnet.size - 1 - len(pods)
            for subnet, pods in self.claims[node].items()
            if self.owners(subnet)[0] == node
        )


def exhausted_range(evidence: Evidence) -> ExhaustedRange | None:
    """Return the pod range if the members of a gossip cluster have claimed all of its subnets."""
    return evidence.of_version(4).derived(_exhausted_range) if 4 in evidence.versions else None


def _exhausted_range(evidence: Evidence) -> ExhaustedRange | None:
    claims: dict[str, dict[Prefix, list[Object]]] = {
        name: {Prefix.parse(each): [] for each in node["subnets"]}
        for name, node in evidence.nodes.items()
        if "member_list" in node
    }
    if not claims:
        return None
    prefix = Prefix.parse(evidence.pod_cidr)
    claimed = {subnet for own in claims.values() for subnet in own}
    if sum(subnet.size for subnet in claimed) < prefix.size:
        return None
    for pod in filter(_holds_address, evidence.all("Pod")):
        address = parse_address(pod["status"]["podIP"])
        for subnet, pods in claims.get(pod["spec"]["nodeName"], {}).items():
            if address in subnet:
                pods.append(pod)
    return ExhaustedRange(prefix, claims)


def _holds_address(pod: Object) -> bool:
    is_finished = dig(pod, "status", "phase") in ("Succeeded", "Failed")
    return bool(dig(pod, "status", "podIP")) and not is_finished and not has_lost_sandbox(pod)


def remedy_for_waiting(exhausted: ExhaustedRange, pods: Sequence[Object]) -> str:
    """Return the remedy for the pods of one node that get no address."""
    free = {name: exhausted.free_addresses(name) for name in exhausted.claims}
    roomiest = max(in_natural_order(free), key=free.__getitem__)
    if free[roomiest] >= len(pods) and all(map(_is_replaced_elsewhere, pods)):
        full = [name for name, count in free.items() if count < len(pods)]
        action = f"Move them to a node with free addresses, such as {roomiest}"
        return _with_deletion(f"{action}, or {exhausted.enlargement}", pods, cordoned=full)
    if any(items(pod, "metadata", "ownerReferences") for pod in pods):
        node, fewer = pods[0]["spec"]["nodeName"], counted(len(pods), "fewer pod")
        return f"Run {fewer} on {node}, or {exhausted.enlargement}."
    action = "Delete the pods that do not fit"
    if free[roomiest] >= len(pods):
        action += f" ({roomiest} has room for {free[roomiest]})"
    return _with_deletion(f"{action}, or {exhausted.enlargement}", pods)


def shared_subnets(evidence: Evidence, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Yield the nodes that cannot give up a subnet that another node owns."""
    exhausted = exhausted_range(evidence)
    if exhausted is None:
        return
    breaking = [each for each in roots if Breaks.ROUTES in each.breaks and not each.is_bypassed]
    for name in exhausted.claims:
        finding = describe_sharing(exhausted, name)
        # During a partition, the nodes cannot know about each other's claims.
        if finding and not any(each.separates(name, finding.peer) for each in breaking):
            yield Obstacle(finding, Breaks.PODS, frozenset([name]))


def describe_sharing(exhausted: ExhaustedRange, node: str) -> Finding | None:
    """Return the finding for a node whose only subnet belongs to another node, or None."""
    own = list(exhausted.claims.get(node, ()))
    if len(own) != 1 or (owner := exhausted.owners(own[0])[0]) == node:
        return None
    cause = f"{node} uses {owner}'s subnet {own[0]}, because {exhausted.summary}"
    so = f"{node}'s pods are unreachable, and new ones get no address"
    kind, remedy = FindingKind.NO_FREE_SUBNET, _free_a_subnet(exhausted)
    return about_machine(kind, Depth.CONFIGURATION, node, cause, remedy, owner, so)


def _free_a_subnet(exhausted: ExhaustedRange) -> str:
    """Return the remedy that empties the least used subnet that a node would release."""
    additional = [
        (name, subnet, pods)
        for name, own in exhausted.claims.items()
        for subnet, pods in list(own.items())[1:]
    ]
    if not additional:
        return f"Remove a node, or {exhausted.enlargement}."
    name, subnet, pods = min(additional, key=lambda each: len(each[2]))
    if not pods:
        return f"Wait until {name} releases its empty subnet {subnet}."
    names = listed([name_of(pod) for pod in pods], "pods")
    action = f"Delete {names}, so that {name} releases {subnet}, or {exhausted.enlargement}"
    cordoned = [name] if any(map(_is_replaced_elsewhere, pods)) else []
    return _with_deletion(action, pods, cordoned=cordoned)


def _is_replaced_elsewhere(pod: Object) -> bool:
    """Return whether the scheduler chooses the node of the pod that replaces this one."""
    owners = items(pod, "metadata", "ownerReferences")
    return any(each["kind"] in _RESCHEDULING for each in owners)


def _with_deletion(action: str, pods: Sequence[Object], cordoned: Sequence[str] = ()) -> str:
    """Append the commands that cordon nodes and delete pods, unless the pods are too many."""
    if len(pods) > MAX_PODS_DELETED:
        return f"{action}."
    commands = [Command("kubectl cordon", tuple(in_natural_order(cordoned)))] if cordoned else []
    by_namespace: dict[str, list[str]] = {}
    for pod in pods:
        by_namespace.setdefault(namespace_of(pod), []).append(f"pod/{name_of(pod)}")
    for namespace, names in by_namespace.items():
        option = () if namespace == "default" else ("-n", namespace)
        commands.append(Command("kubectl delete", (*option, *names)))
    return f"{action}: {' && '.join(map(str, commands))}"
