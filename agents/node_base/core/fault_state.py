"""A process's knowledge of the cluster's faults, and of the addresses that their targets have.

Only a node knows without delay which of its pods match a target, so each node publishes a
``Report``.  A message of the control method ``set_faults`` carries the list of faults, reports, or
both.  Each part has a version, because messages can overtake each other.
"""

from __future__ import annotations

import functools
import itertools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.net.faults import (
    MACHINE,
    POD,
    SELECTOR,
    SERVICE,
    LinkFault,
    Target,
    from_json,
    machine,
    machine_links,
    pod_links,
    to_json,
)
from podwire.emulator.net.topology import ActiveFault

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from podwire.emulator.host.control.node_messages import FaultMessage, PodReport
    from podwire.emulator.kube.apimachinery import labels
    from podwire.emulator.net.faults import Fault

MAX_PARSED_SELECTORS: Final = 256


@functools.lru_cache(MAX_PARSED_SELECTORS)
def _parse_selector(text: str) -> labels.Selector:
    from podwire.emulator.kube.apimachinery import labels  # few clusters have such a fault

    return labels.parse(text)


def matches(
    target: Target,
    pod: Mapping[str, Any],
    selector_of: Callable[[Target], Mapping[str, str] | None],
) -> bool:
    """Return whether a pod belongs to a target; ``selector_of`` returns a Service's selector."""
    meta = pod["metadata"]
    if target.kind == MACHINE or meta.get("namespace") != target.namespace:
        return False
    pod_labels = meta.get("labels") or {}
    if target.kind == POD:
        return bool(meta.get("name") == target.name)
    if target.kind == SELECTOR:
        return _parse_selector(target.name).matches(pod_labels)
    if target.kind == SERVICE:
        return service_selects(selector_of(target), pod_labels)
    for owner in meta.get("ownerReferences") or ():
        kind, name = owner["kind"].lower(), owner["name"]
        # A Deployment names its ReplicaSets NAME-HASH.
        if target.kind == "deployment" and kind == "replicaset":
            if "pod-template-hash" in pod_labels and name.rpartition("-")[0] == target.name:
                return True
        elif (kind, name) == (target.kind, target.name):
            return True
    return False


class Member(NamedTuple):
    """An address and the targets that it matches; ``pod`` is "" for a machine's own address."""

    address: str
    pod: str
    targets: tuple[Target, ...]


class Report(NamedTuple):
    """A machine's members, and its entry in the topology if the other machines need it.

    ``version`` is a time, so the newer report also wins if two machines claim one address.
    """

    name: str
    version: float = 0.0
    members: tuple[Member, ...] = ()
    machine: dict[str, Any] | None = None

    def to_json(self) -> PodReport:
        members = [
            (address, pod, [(each.kind, each.name, each.namespace) for each in targets])
            for address, pod, targets in self.members
        ]
        return {
            "name": self.name,
            "version": self.version,
            "members": members,
            "machine": self.machine,
        }

    @classmethod
    def from_json(cls, value: PodReport) -> Report:
        members = tuple(
            Member(address, pod, tuple(Target(*each) for each in targets))
            for address, pod, targets in value["members"]
        )
        return cls(value["name"], value["version"], members, value["machine"])


def faults_message(version: float, faults: Iterable[Fault]) -> FaultMessage:
    """Return the message that replaces the list of faults."""
    return {"version": version, "faults": [*map(to_json, faults)]}


class FaultState:
    """The newest list of faults, and the newest report of each machine."""

    def __init__(self, *, is_routed: bool = False) -> None:
        self._is_routed = is_routed
        self._version = float("-inf")
        self.faults: tuple[Fault, ...] = ()
        self.reports: dict[str, Report] = {}

    @property
    def reported_links(self) -> tuple[LinkFault, ...]:
        """The faults whose targets report their addresses.

        Routers need them for faults between machines too, to recognize the packets of their pods.
        """
        return pod_links(self.faults) + (machine_links(self.faults) if self._is_routed else ())

    def merge(self, message: FaultMessage) -> None:
        """Take what is new in a message; raises UsageError."""
        if "faults" in message and message["version"] >= self._version:
            self._version, self.faults = message["version"], from_json(message["faults"])
            if not self.reported_links:
                self.reports = {
                    name: each._replace(members=())
                    for name, each in self.reports.items()
                    if each.machine
                }
        for report in map(Report.from_json, message.get("reports", ())):
            known = self.reports.get(report.name)
            if known is None or report.version >= known.version:
                self.reports[report.name] = report

    def observe(self, message: FaultMessage) -> None:
        """Like ``merge``, for a publisher of events: a new fault appears together with its pods."""
        if not message.get("preliminary"):
            self.merge(message)

    def members(self) -> dict[str, Member]:
        """Return the members of all machines, by address."""
        reports = sorted(self.reports.values(), key=lambda report: report.version)
        return {member.address: member for report in reports for member in report.members}

    def on_path(self, names: Iterable[str], addresses: Iterable[str]) -> list[LinkFault]:
        """Return the link faults between these machines, or between these addresses."""
        members, unknown = self.members(), Member("", "", ())
        hosts = [machine(name) for name in {*names}]
        pods = [{*members.get(address, unknown).targets} for address in {*addresses}]
        return [
            fault
            for fault in self.faults
            if isinstance(fault, LinkFault)
            and any(
                fault.affects(*pair)
                for pair in itertools.permutations(pods if fault.involves_pods else hosts, 2)
            )
        ]

    def active(self, unresponsive: Iterable[str] = ()) -> tuple[ActiveFault, ...]:
        """Return the faults, each with the pods that it affects and their primary addresses.

        ``unresponsive`` are the nodes that may have pods but cannot report them.  Unless each has
        reported before, no target counts as unmatched.
        """
        is_known = bool(self.reports) and all(name in self.reports for name in unresponsive)
        members = sorted(self.members().values(), key=lambda member: member.pod)
        is_ipv6 = {member.pod: ":" in member.address for member in reversed(members)}
        members = [each for each in members if is_ipv6[each.pod] == (":" in each.address)]
        matched = {target for member in members for target in member.targets}
        found = []
        for fault in self.faults:
            targets = [each for link in pod_links([fault]) for each in link.targets]
            pods = dict.fromkeys(
                (member.pod, member.address)
                for target in targets
                if target.kind != MACHINE
                for member in members
                if target in member.targets
            )
            named = targets if is_known and isinstance(fault, LinkFault) else ()
            unmatched = (str(t) for t in named if t.kind != MACHINE and t not in matched)
            found.append(ActiveFault(fault, tuple(pods), tuple(dict.fromkeys(unmatched))))
        return tuple(found)
