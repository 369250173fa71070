"""The state of a cluster, from which causes are derived."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, cast

from podwire.emulator.diagnosis.core import families
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.base.tls.failures import TlsFailure
    from podwire.emulator.host.control.dns_review import DnsReview
    from podwire.emulator.host.control.node_state import NamespaceState, NodeState
    from podwire.emulator.host.control.reasons import Question, Reason

Object = dict[str, Any]
# The entries of an index; a key can have many objects.
Entries = Iterator[tuple[Hashable, Object]]
T = TypeVar("T")


class Owner(NamedTuple):
    """The machine and network namespace that have an address."""

    node: str
    namespace: NamespaceState


@dataclass(frozen=True)
class Evidence:
    """A cluster at one moment.

    ``objects`` has the API's objects by kind, such as ``Pod``, or ``IPPool.crd.projectcalico.org``
    for a custom resource.  It is empty if the API server is unavailable, and ``api_error`` has the
    reason.  ``nodes`` are the machines that responded, and ``silent`` has the reason for each other
    one.

    Addresses, routes and rules are those of one IP ``version``; see ``of_version``.
    """

    network: str = ""
    pod_cidr: str = ""
    service_cidr: str = ""
    node_ports: range = range(30000, 32768)
    topology: Topology = field(default_factory=Topology)
    objects: Mapping[str, Sequence[Object]] = field(default_factory=dict)
    api_error: str = ""
    # Set if the API server is running, and only TLS makes it unavailable.
    api_tls_failure: TlsFailure | None = None
    nodes: Mapping[str, NodeState] = field(default_factory=dict)
    silent: Mapping[str, str] = field(default_factory=dict)
    # The last lines of the log of each DNS pod that is not ready, by its name.
    dns_logs: Mapping[str, str] = field(default_factory=dict)
    # What each DNS pod finds when it checks its answers for all Services.
    dns_reviews: Mapping[str, DnsReview] = field(default_factory=dict)
    # The answers of the daemons to the questions that failures raised, each with its machine.
    reasons: Mapping[Question, Sequence[tuple[str, Reason]]] = field(default_factory=dict)
    # The length of the pauses of each slow machine.
    slow: Mapping[str, float] = field(default_factory=dict)
    # The machines that ``podwire heal`` would restore.
    healable: frozenset[str] = frozenset()
    # False if the components were started separately, in terminals or containers.
    is_supervised: bool = True
    # The API groups of the pod network's own resources.
    network_groups: frozenset[str] = frozenset()
    # Only in a cluster on many real machines: the one that runs each node or server, and for each
    # lost one a sentence such as "machine c has not responded for 12 s".
    hosts: Mapping[str, str] = field(default_factory=dict)
    lost: Mapping[str, str] = field(default_factory=dict)
    version: int = 4
    # Only in a cluster with IPv6: the pod and Service ranges of each version, the primary one
    # first, and the evidence from which each version's is projected.
    ranges: Mapping[int, tuple[str, str]] = field(default_factory=dict)
    origin: Evidence | None = field(default=None, repr=False)
    _derived: dict[object, Any] = field(default_factory=dict, init=False, repr=False, compare=False)

    @property
    def versions(self) -> tuple[int, ...]:
        """The IP versions of pods and Services, the primary one first."""
        return (*self.ranges,) or (4,)

    def of_version(self, version: int) -> Evidence:
        """Return the cluster as another of its IP versions sees it."""
        origin = self.origin or self
        if version not in self.ranges or (self.origin and version == self.version):
            return self
        return origin.derived(_projections)[version]

    def derived(self, compute: Callable[[Evidence], T]) -> T:
        """Return ``compute(self)``, which is called only once; the result must not be changed."""
        if compute not in self._derived:
            self._derived[compute] = compute(self)
        return cast("T", self._derived[compute])

    def with_facts(self, **fields: Any) -> Evidence:
        """Return a copy with other values of fields that all IP versions share."""
        return replace(self, origin=self.origin and replace(self.origin, **fields), **fields)

    @cached_property
    def starting(self) -> frozenset[str]:
        """The machines that are starting or shutting down, so their state is incomplete."""
        machines = self.topology.machines
        return frozenset(each.name for each in machines if each.state in ("starting", "stopping"))

    def all(self, kind: str) -> Sequence[Object]:
        """Return the objects of a kind, in all namespaces."""
        return self.objects.get(kind, ())

    def get(self, kind: str, name: str, namespace: str = "") -> Object | None:
        """Return an object, or None."""
        return self._by_name.get((kind, namespace, name))

    def find(self, index: Callable[[Evidence], Entries], key: Hashable) -> Sequence[Object]:
        """Return the objects that ``index`` yields with a key; it runs only once."""
        if index not in self._derived:
            groups: dict[Hashable, list[Object]] = {}
            for each, obj in index(self):
                groups.setdefault(each, []).append(obj)
            self._derived[index] = groups
        return cast("dict[Hashable, list[Object]]", self._derived[index]).get(key, ())

    @cached_property
    def _by_name(self) -> Mapping[tuple[str, str, str], Object]:
        return {
            (kind, each["metadata"].get("namespace", ""), each["metadata"]["name"]): each
            for kind, found in self.objects.items()
            for each in found
        }

    @cached_property
    def pods_by_address(self) -> Mapping[str, Object]:
        """The pods that have their own network namespace and have not finished."""
        # If a pod's status shows an address that it has lost, the current owner comes last.
        return {
            pod["status"]["podIP"]: pod
            for pod in sorted(self.all("Pod"), key=has_lost_sandbox, reverse=True)
            if pod.get("status", {}).get("podIP")
            and not pod["spec"].get("hostNetwork")
            and pod["status"].get("phase") not in ("Succeeded", "Failed")
        }

    @cached_property
    def pod_names(self) -> Mapping[str, str]:
        """The names of the pods by those of their network namespaces."""
        return {
            owner.namespace["name"]: pod["metadata"]["name"]
            for address, pod in self.pods_by_address.items()
            if (owner := self.owners.get(address)) and owner.namespace["name"] != "root"
        }

    @cached_property
    def owners(self) -> Mapping[str, Owner]:
        """The owner of each address on a device, except those of loopback and dummy devices."""
        found: dict[str, Owner] = {}
        # These stay their owners' if they are lost, or if another namespace has them too.
        assigned: dict[str, Owner] = {}
        for name, node in self.nodes.items():
            for namespace in node["namespaces"]:
                devices = (d for d in namespace["devices"] if d["kind"] not in ("lo", "dummy"))
                addresses = (each.partition("/")[0] for d in devices for each in d["addresses"])
                found |= dict.fromkeys(addresses, Owner(name, namespace))
                assigned |= dict.fromkeys(namespace.get("assigned", ()), Owner(name, namespace))
        return found | assigned


def has_lost_sandbox(pod: Object) -> bool:
    """Return whether a pod waits for a new sandbox, so that the address in its status is stale."""
    status = pod.get("status", {})
    if not status.get("podIP") or status.get("phase") in ("Succeeded", "Failed"):
        return False
    for condition in status.get("conditions") or ():
        if condition["type"] == "PodReadyToStartContainers":
            return bool(condition["status"] == "False")
    # Earlier eras lack the condition.
    containers = status.get("containerStatuses") or ()
    return bool(containers) and all("terminated" in each.get("state", {}) for each in containers)


def _projections(origin: Evidence) -> dict[int, Evidence]:
    return {
        version: replace(
            origin,
            version=version,
            origin=origin,
            pod_cidr=pod_cidr,
            service_cidr=service_cidr,
            topology=families.topology_in(origin.topology, version),
            objects=families.objects_in(origin.objects, version),
            nodes={name: families.node_in(each, version) for name, each in origin.nodes.items()},
        )
        for version, (pod_cidr, service_cidr) in origin.ranges.items()
    }
