"""Numbers the pods of each workload, so that ``deployment/web#1`` names one of them.

The names of such pods have random suffixes, which a schedule cannot know.  A pod keeps its number
while others are replaced, and its own replacement inherits it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.cluster.faults.disruptions import has_ended, workload_of
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.client.meta import is_deleting

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.cluster.faults.disruptions import Pod
    from podwire.emulator.net.faults import Target


class _Replica(NamedTuple):
    """New pods are numbered in the order of these fields, in which the random name comes last."""

    is_unscheduled: bool
    node: str
    # With its length first, so that 10.2.0.9 precedes 10.2.0.10.
    address: tuple[int, str]
    name: str
    is_leaving: bool

    @classmethod
    def of(cls, pod: Pod) -> _Replica:
        """Describe a pod."""
        node, address = pod["spec"].get("nodeName") or "", dig(pod, "status", "podIP") or ""
        is_leaving = is_deleting(pod) or has_ended(pod)
        return cls(not node, node, (len(address), address), name_of(pod), is_leaving)


class ReplicaNumbers:
    """The pods of the latest list, except those of StatefulSets, whose names have numbers."""

    def __init__(self) -> None:
        self._replicas: dict[Target, list[_Replica]] = {}
        self._short_names: dict[str, str] = {}

    def update(self, pods: Iterable[Pod]) -> None:
        """Take a new list of all pods."""
        listed: dict[Target, list[_Replica]] = {}
        for pod in pods:
            workload = workload_of(pod)
            if workload is not None and workload.kind != "statefulset":
                listed.setdefault(workload, []).append(_Replica.of(pod))
        self._replicas = {
            workload: _renumbered(self._replicas.get(workload, ()), replicas)
            for workload, replicas in listed.items()
        }
        self._short_names = {
            replica.name: f"{workload.name}#{number}"
            for workload, replicas in self._replicas.items()
            for number, replica in enumerate(replicas)
        }

    def pods_of(self, workload: Target) -> list[str]:
        """Return the names of a workload's pods, in the order of their numbers."""
        return [replica.name for replica in self._replicas.get(workload, ())]

    def name_of(self, pod: Pod) -> str | None:
        """Return a name such as ``deployment/web#1``, or None if the pod has no number."""
        workload = workload_of(pod)
        if workload is None or name_of(pod) not in (names := self.pods_of(workload)):
            return None
        return f"{workload.argument}#{names.index(name_of(pod))}"

    def short_name(self, pod_name: str) -> str:
        """Return a name such as ``web#1``, or the pod's own if it has no number."""
        return self._short_names.get(pod_name, pod_name)


def _renumbered(numbered: Sequence[_Replica], listed: Sequence[_Replica]) -> list[_Replica]:
    """Return the ``listed`` pods of a workload in the order of their numbers."""
    current = {each.name: each for each in listed}
    replicas = [current.get(each.name, each._replace(is_leaving=True)) for each in numbered]
    known = {each.name for each in numbered}
    for new in sorted(each for each in listed if each.name not in known and not each.is_leaving):
        leaving = [each for each in replicas if each.is_leaving]
        # A DaemonSet replaces a pod on the same node.
        if replaced := [each for each in leaving if each.node == new.node] or leaving:
            replicas[replicas.index(replaced[0])] = new
        else:
            replicas.append(new)
    # The last pod fills a gap, as when a rollout has started it before an old one stopped.
    for number in reversed(range(len(replicas))):
        if replicas[number].name not in current:
            replicas[number] = replicas[-1]
            replicas.pop()
    return replicas
