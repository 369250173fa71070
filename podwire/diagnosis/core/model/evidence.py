"""The ``Evidence``: the state of a cluster at one moment, from which all causes are derived.

It is immutable, and a large cluster has thousands of objects that many checks look up.  It
therefore caches two things, each under the function that computes it:

- ``evidence.derived(compute)`` is any value, such as the result of the survey.
- ``evidence.find(index, key)`` is a lookup in an index, which is a function that yields pairs::

      def _by_node(evidence):
          for pod in evidence.all("Pod"):
              yield pod["spec"].get("nodeName"), pod

      evidence.find(_by_node, "node-0")  # the pods on node-0

No check handles two IP versions.  In a cluster with IPv6, ``of_version`` returns a *projection*:
evidence in which each pod, Service and machine has only, or first, the addresses of that version.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from podwire.agents import networks
from podwire.diagnosis.core.model import families
from podwire.diagnosis.core.model.groups import by_key
from podwire.emulator.host.control.dns_review import DEFAULT_DOMAIN
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Effect, Flow
    from podwire.diagnosis.core.model.finding import Trial
    from podwire.emulator.base.tls.failures import TlsFailure
    from podwire.emulator.host.control.dns_review import DnsReview
    from podwire.emulator.host.control.node_changes import DroppedPacket, NodeChange
    from podwire.emulator.host.control.node_state import NamespaceState, NodeHistory, NodeState
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.control.supervisor_messages import Outage
    from podwire.emulator.kube.changes.records import ObjectChange, ObjectKey

Object = dict[str, Any]
# The entries of an index; a key can have many objects.
Entries = Iterator[tuple[Hashable, Object]]

_FINISHED_PHASES: Final = ("Succeeded", "Failed")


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
    # The name under which each node that has finished starting has registered, by its machine.
    node_names: Mapping[str, str] = field(default_factory=dict)
    # The last lines of the log of each DNS pod that is not ready, by its name.
    dns_logs: Mapping[str, str] = field(default_factory=dict)
    # What each DNS pod finds when it checks its answers for all Services.
    dns_reviews: Mapping[str, DnsReview] = field(default_factory=dict)
    # The answers of the daemons to the questions that failures raised, each with its machine.
    reasons: Mapping[Question, Sequence[tuple[str, Reason]]] = field(default_factory=dict)
    # By machine and packet: the change of a firewall without which the packet would pass.
    blocking_changes: Mapping[tuple[str, DroppedPacket], NodeChange] = field(default_factory=dict)
    # The result of each trial: what taking back a change of a kernel does to a failing flow.
    undo_repairs: Mapping[tuple[Flow, Trial], Effect] = field(default_factory=dict)
    # The journal's changes of objects, oldest first, and today's version of each of these objects
    # that exists.  The changes on a machine are in its ``NodeState.history``.
    object_changes: Sequence[ObjectChange] = ()
    changed_objects: Mapping[ObjectKey, Object] = field(default_factory=dict)
    # The control plane's Unix time at which it returned the journal.
    journal_time: float = 0.0
    # The seconds since then; the map keeps a journal for as long as nothing is added to it.
    journal_age_s: float = 0.0
    # The seconds since the last injected fault or outage ended, if one is known.
    last_fault_s: float | None = None
    # The length of the pauses of each slow machine.
    slow: Mapping[str, float] = field(default_factory=dict)
    # The machines that ``podwire heal`` would restore.
    healable: frozenset[str] = frozenset()
    # False if the components were started separately, in terminals or containers.
    is_supervised: bool = True
    # The separately started components that are stopped, frozen or disconnected, by name.
    outages: Mapping[str, Outage] = field(default_factory=dict)
    # The stopped nodes among them, by address; they are not in the topology.
    stopped_owners: Mapping[str, str] = field(default_factory=dict)
    # The programs of a real control plane that have exited or are frozen, by name.
    program_outages: Mapping[str, Outage] = field(default_factory=dict)
    # The API groups of the pod network's own resources.
    network_groups: frozenset[str] = frozenset()
    # Only in a cluster on many real machines: the one that runs each node or server, and for each
    # lost one a sentence such as "machine c has not responded for 12 s".
    hosts: Mapping[str, str] = field(default_factory=dict)
    lost: Mapping[str, str] = field(default_factory=dict)
    # Only on the live map: the machines that are late with a response, but do not count as silent.
    waiting: frozenset[str] = field(default=frozenset(), kw_only=True)
    # The flows that were walked to judge a kernel's differences, and are known to work.
    working_flows: Sequence[Flow] = field(default=(), kw_only=True)
    # Whether a failing probe is a fault even if its container may still be starting.
    strict_probes: bool = False
    version: int = 4
    # Only in a cluster with IPv6: the pod and Service ranges of each version, the primary one
    # first, and the evidence from which each version's is projected.
    ranges: Mapping[int, tuple[str, str]] = field(default_factory=dict)
    origin: Evidence | None = field(default=None, repr=False)
    _derived: dict[object, Any] = field(default_factory=dict, init=False, repr=False, compare=False)

    @property
    def has_custom_network(self) -> bool:
        """Whether the network is a user's, which may be wrong and need not declare its state."""
        return bool(self.network) and self.network not in networks.NAMES

    @property
    def versions(self) -> tuple[int, ...]:
        """The IP versions of pods and Services, the primary one first."""
        return tuple(self.ranges) or (4,)

    def of_version(self, version: int) -> Evidence:
        """Return the projection onto an IP version; ``self`` if the cluster has no such range."""
        if version not in self.ranges:
            return self
        if self.origin is None:
            return self.derived(_projections)[version]
        if version == self.version:
            return self
        return self.origin.derived(_projections)[version]

    def derived[T](self, compute: Callable[[Evidence], T]) -> T:
        """Return ``compute(self)``, which is called only once; the result must not be changed."""
        if compute not in self._derived:
            self._derived[compute] = compute(self)
        return cast("T", self._derived[compute])

    def with_facts(self, **fields: Any) -> Evidence:
        """Return a copy with other values of fields that all IP versions share."""
        origin = replace(self.origin, **fields) if self.origin else None
        return replace(self, origin=origin, **fields)

    @cached_property
    def now(self) -> float:
        """The cluster's Unix time; 0 if neither the journal nor a node's history was read."""
        if self.journal_time:
            return self.journal_time + self.journal_age_s
        nodes = (self.origin or self).nodes.values()
        times = (node["history"]["now"] for node in nodes if node["history"])
        return max(times, default=0.0)

    def history_of(self, name: str) -> NodeHistory:
        """Return the history of a machine whose journal has a change that is being explained."""
        history = self.nodes[name]["history"]
        assert history is not None
        return history

    @cached_property
    def cluster_domain(self) -> str:
        """The domain in which the kubelets make pods search for Services."""
        domains = (node["cluster_domain"] for node in self.nodes.values())
        return next(filter(None, domains), DEFAULT_DOMAIN)

    @cached_property
    def starting(self) -> frozenset[str]:
        """The machines that are starting or shutting down, so their state is incomplete."""
        return frozenset(
            machine.name
            for machine in self.topology.machines
            if machine.state in ("starting", "stopping")
        )

    def all(self, kind: str) -> Sequence[Object]:
        """Return the objects of a kind, in all namespaces."""
        return self.objects.get(kind, ())

    def get(self, kind: str, name: str, namespace: str = "") -> Object | None:
        """Return an object, or None."""
        return self._by_name.get((kind, namespace, name))

    def find(self, index: Callable[[Evidence], Entries], key: Hashable) -> Sequence[Object]:
        """Return the objects that ``index`` yields with a key; it runs only once."""
        if index not in self._derived:
            self._derived[index] = by_key(index(self))
        return cast("dict[Hashable, list[Object]]", self._derived[index]).get(key, ())

    @cached_property
    def _by_name(self) -> Mapping[tuple[str, str, str], Object]:
        """All objects, by kind, namespace and name."""
        by_name = {}
        for kind, objects in self.objects.items():
            for obj in objects:
                metadata = obj["metadata"]
                by_name[kind, metadata.get("namespace", ""), metadata["name"]] = obj
        return by_name

    @cached_property
    def pods_by_address(self) -> Mapping[str, Object]:
        """The pods that have their own network namespace and have not finished."""
        pods = {}
        # If a pod's status shows an address that it has lost, the current owner comes last.
        for pod in sorted(self.all("Pod"), key=has_lost_sandbox, reverse=True):
            status = pod.get("status", {})
            if not status.get("podIP") or status.get("phase") in _FINISHED_PHASES:
                continue
            if not pod["spec"].get("hostNetwork"):
                pods[status["podIP"]] = pod
        return pods

    @cached_property
    def pod_names(self) -> Mapping[str, str]:
        """The names of the pods by those of their network namespaces."""
        # The kubelets know them even while the API server is down.
        names: dict[str, str] = {}
        for node in self.nodes.values():
            names |= node["pod_names"]
        for address, pod in self.pods_by_address.items():
            owner = self.owners.get(address)
            if owner and owner.namespace["name"] != "root":
                names[owner.namespace["name"]] = pod["metadata"]["name"]
        return names

    @cached_property
    def owners(self) -> Mapping[str, Owner]:
        """The owner of each address on a device, except those of loopback and dummy devices."""
        on_devices: dict[str, Owner] = {}
        # These stay their owners' if they are lost, or if another namespace has them too.
        assigned: dict[str, Owner] = {}
        for name, node in self.nodes.items():
            for namespace in node["namespaces"]:
                owner = Owner(name, namespace)
                for address in _device_addresses(namespace):
                    on_devices[address] = owner
                for address in namespace["assigned"]:
                    assigned[address] = owner
        return on_devices | assigned


def _device_addresses(namespace: NamespaceState) -> Iterator[str]:
    """Yield the addresses that identify a namespace, without their prefix lengths."""
    for device in namespace["devices"]:
        if device["kind"] not in ("lo", "dummy"):
            for address in device["addresses"]:
                yield address.partition("/")[0]


def has_lost_sandbox(pod: Object) -> bool:
    """Return whether a pod waits for a new sandbox, so that the address in its status is stale."""
    status = pod.get("status", {})
    if not status.get("podIP") or status.get("phase") in _FINISHED_PHASES:
        return False
    for condition in status.get("conditions") or ():
        if condition["type"] == "PodReadyToStartContainers":
            return bool(condition["status"] == "False")
    # Older versions of Kubernetes lack the condition.
    containers = status.get("containerStatuses")
    if not containers:
        return False
    return all("terminated" in container.get("state", {}) for container in containers)


def _projections(origin: Evidence) -> dict[int, Evidence]:
    """Return the projection onto each IP version of a cluster."""
    projections = {}
    for version, (pod_cidr, service_cidr) in origin.ranges.items():
        projections[version] = replace(
            origin,
            version=version,
            origin=origin,
            pod_cidr=pod_cidr,
            service_cidr=service_cidr,
            topology=families.topology_in(origin.topology, version),
            objects=families.objects_in(origin.objects, version),
            nodes={name: families.node_in(node, version) for name, node in origin.nodes.items()},
        )
    return projections
