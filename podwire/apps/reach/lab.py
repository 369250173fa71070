"""The cluster of the user's objects in virtual time, and the ways to look into it.

A ``Lab`` is a snapshot: it groups the running pods into ends, knows which addresses the cluster
uses, sends probes, and words the causes of failures with the names that the user's input has.
"""

from __future__ import annotations

import contextlib
import re
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.apps.reach.absent.model import Choice, namespace_in
from podwire.apps.reach.absent.pods import OTHER_VALUE, ROLE, without_stand_ins
from podwire.apps.reach.blueprint.balancers import ASSUMED_ADDRESSES, without_assumed_addresses
from podwire.apps.reach.blueprint.install import why_not_ready
from podwire.apps.reach.blueprint.placement import without_added_node
from podwire.apps.reach.blueprint.target_ports import WorkloadPort
from podwire.apps.reach.core.conditions import Firewall, whole_blocks
from podwire.apps.reach.core.ends import (
    RESERVED,
    End,
    EndLocation,
    merged,
    stand_in_of,
    workload_of,
)
from podwire.apps.reach.core.entrances import only_ipv4
from podwire.apps.reach.core.influence import NO_DOUBT, Doubt, istio_mode
from podwire.apps.reach.core.node_ports import assigned_node_ports, without_assigned
from podwire.apps.reach.core.ranges import Ranges, port_number, port_of, prefix, union
from podwire.apps.reach.core.services import frontends
from podwire.apps.reach.outside import MACHINE, Outside
from podwire.apps.reach.policy_changes import states_of
from podwire.diagnosis.core.flows.walked_paths import Path
from podwire.diagnosis.core.model.attempt import Failure
from podwire.diagnosis.core.policies.evaluation import end_at, policies_of
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.views.objects import (
    endpoints_of,
    external_addresses,
    label,
    machine_of,
)
from podwire.diagnosis.gather import gather
from podwire.diagnosis.walker import MAX_FLOWS, Walker
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting, labels_of
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.apps.reach.blueprint.plan import Blueprint
    from podwire.apps.reach.core.conditions import Direction, Side
    from podwire.apps.reach.core.services import Backend, Frontend
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.apps.reach.outage import Outage
    from podwire.apps.reach.policy_changes import PolicyState, PolicyStates
    from podwire.cluster.virtual.cluster import VirtualCluster
    from podwire.diagnosis.core.model.attempt import Flow, Lookup
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.rest import RestClient

Progress = Callable[[str], None]
# An object's name, with or without its namespace.
_NAME: Final = re.compile(r"(?<![\w/=.-])([a-z0-9-]+/)?[a-z0-9][a-z0-9.-]*[a-z0-9]")
# Matches the workloads whose pods have names that the input determines.
_HAS_STABLE_PODS: Final = re.compile("/(pod|statefulset)/")
# Controllers add these to pods, with other values than in the real cluster.
_REVISION_LABELS: Final = (
    "pod-template-hash",
    "controller-revision-hash",
    "pod-template-generation",
)


class Scenario(NamedTuple):
    """The user's objects, the cluster that was planned for them, and the nodes that will fail."""

    inputs: Inputs
    blueprint: Blueprint
    outage: Outage
    # The stand-ins, which run only during a survey.
    absent: Choice = Choice()
    # The objects before the change, if there is one.
    base: Inputs | None = None

    @property
    def has_corefile(self) -> bool:
        """Whether the input configures cluster DNS; other ConfigMaps are only references."""
        return bool(self.inputs.of_kind("ConfigMap"))


class Lab:
    """One state of the cluster; create it with ``of``, and again after the cluster has changed."""

    def __init__(
        self,
        cluster: VirtualCluster,
        api: RestClient,
        scenario: Scenario,
        evidence: Evidence,
        outside: Outside | None,
    ) -> None:
        self.cluster = cluster
        self.api = api
        self.scenario = scenario
        self.evidence = evidence
        self.inputs, self.blueprint, self.outage, self.absent, self.base = scenario
        self.status = cluster.status()

        # The machines that work.
        machines = {node.name: node for node in cluster.nodes if node.name in evidence.nodes}
        client = machines.pop(MACHINE)
        self._kernels = {name: machine.node.kernel for name, machine in machines.items()}
        # The address of each working node.
        self.nodes = {name: machine.address for name, machine in machines.items()}
        self.why_api_is_down = ""
        if self.outage.stops_api and self.blueprint.api_node not in self.nodes:
            self.why_api_is_down = f"the API server's node {self.blueprint.api_node} is down"
        self._walked = self._status_for_walks()
        self.outside = outside or Outside(
            client.node.kernel, parse_ip(client.address), self._kernels.values()
        )

        # The pods.
        self._firewalls = {
            name: Firewall(kernel.root.netfilter) for name, kernel in self._kernels.items()
        }
        self.ends = merged([self._end_of(pod) for pod in evidence.all("Pod") if self._node_of(pod)])
        self.by_address: dict[int, list[End]] = defaultdict(list)
        for end in self.ends:
            for location in end.locations:
                self.by_address[location.address].append(end)
        self._names = _generated_names(evidence.all("Pod"))
        self.workloads = set(map(workload_of, evidence.all("Pod"))) - {""}

        # The input.
        former = self.base.of_kind("Service", "") if self.base else ()
        self.base_services = {(namespace_of(obj), name_of(obj)): obj for obj in former}
        # Whether the input assigns pods to nodes; otherwise the real scheduler may choose others.
        self.has_placement = any(map(_names_a_node, self.blueprint.objects))
        kinds = {document.object["kind"] for document in self.inputs.documents}
        self.has_policies = any(kind.endswith("Policy") for kind in kinds)
        self.assigned_node_ports = assigned_node_ports(
            evidence.all("Service"), self.inputs.of_kind("Service")
        )
        # Whether a mesh or a policy that is not enforced may affect any pod.
        self.has_doubts = any(end.doubt != NO_DOUBT for end in self.ends)

        # The address ranges of pods and Services.
        cidrs = (*self.blueprint.pod_ranges, Prefix.parse(evidence.service_cidr))
        self.ranges = union(prefix(*cidr) for cidr in cidrs)
        # The part of them that no outside host can have: such hosts may be in the nodes' range.
        node_cidr = Prefix.parse(self.blueprint.cluster["nodeNetwork"]["cidr"].partition(",")[0])
        self.own_ranges = self.ranges - prefix(*node_cidr)
        next_hops = self._next_hops()
        # The single addresses that machines, pods and Services have.
        self.used = union(map(Ranges.single, {*self._assigned_addresses(), *next_hops}))
        self._connect_outside(next_hops)

    @classmethod
    async def of(
        cls,
        cluster: VirtualCluster,
        api: RestClient,
        scenario: Scenario,
        earlier: Lab | None = None,
    ) -> Lab:
        """Read the cluster's current state."""
        evidence = await gather(
            api, cluster.status(), cluster.control, reviews_dns=scenario.has_corefile
        )
        return cls(cluster, api, scenario, evidence, earlier.outside if earlier else None)

    @cached_property
    def input_evidence(self) -> Evidence:
        """The evidence without the stand-ins, for explanations that concern only the input."""
        return without_stand_ins(self.evidence)

    def _status_for_walks(self) -> ClusterStatus:
        """Return the status without the names of failed nodes, which then drop every frame."""
        nodes = []
        for node in self.status["nodes"]:
            nodes.append(node if node["name"] in self.nodes else {**node, "name": ""})
        return cast("ClusterStatus", {**self.status, "nodes": nodes})

    def _node_of(self, pod: Object) -> str:
        """Return the machine of a pod that runs, or ""."""
        node = machine_of(pod["spec"].get("nodeName") or "", self.evidence)
        is_running = dig(pod, "status", "podIP") and not is_deleting(pod)
        return node if is_running and node in self.nodes else ""

    def _namespace_labels(self, pod: Object) -> Mapping[str, str]:
        namespace = self.evidence.get("Namespace", namespace_of(pod))
        return dig(namespace, "metadata", "labels") or {}

    def _doubt(self, pod: Object) -> Doubt:
        """Return what the policies that are not enforced may do to the connections of a pod."""
        namespace_labels = self._namespace_labels(pod)
        doubt = Doubt(istio_mode=istio_mode(dig(pod, "metadata", "labels") or {}, namespace_labels))
        if labels_of(pod).get(ROLE) == "peer":
            return doubt  # This stand-in is assumed to allow its own traffic.
        for policy in self.inputs.unenforced:
            if policy.may_select(pod, namespace_labels):
                doubt = doubt.plus(policy.effect)
        return doubt

    @cached_property
    def policy_states(self) -> PolicyStates:
        """The policies that are not enforced, for a comparison with another input."""
        pods = [(pod, self._namespace_labels(pod)) for pod in self.evidence.all("Pod")]
        return states_of(self.inputs.unenforced, pods)

    def policies_selecting(self, end: End) -> Iterator[PolicyState]:
        """Yield the policies that are not enforced and may select the pods of an end."""
        for state in self.policy_states.values():
            if end.pod and state.policy.may_select(end.pod, self._namespace_labels(end.pod)):
                yield state

    @cached_property
    def dns_backends(self) -> list[Backend]:
        """The endpoints that receive the queries to cluster DNS."""
        address = self.blueprint.cluster["kubelet"].get("clusterDNS", "")
        backends: list[Backend] = []
        for service in services_at(address, self.evidence):
            for frontend in frontends(service, self.evidence, self.by_address, nodes=()):
                if frontend.number == port_number("udp", DNS_PORT) and not frontend.is_for_outside:
                    backends += frontend.backends
        return backends

    def is_closed(self, frontend: Frontend) -> bool:
        """Return whether a frontend has endpoints, and none of them listens on its port."""
        for end, number in frontend.backends:
            protocol, port = port_of(number)
            if (
                not end
                or WorkloadPort(end.name, port, protocol.upper()) not in self.blueprint.closed_ports
            ):
                return False
        return bool(frontend.backends)

    def _end_of(self, pod: Object) -> End:
        """Return the end of a single running pod."""
        location = EndLocation(self._node_of(pod), parse_ip(pod["status"]["podIP"]))
        name = workload_of(pod) or stand_in_of(pod)
        end = End(name, [location], (location.address,), pod, doubt=self._doubt(pod))
        if end.is_host:
            addresses = self._kernels[location.node].root.addrs()
            end.addresses += tuple(entry.ip for entry in addresses if entry.scope == "global")
        else:
            end.ingress = self._side(location, "ingress")
            end.egress = self._side(location, "egress")
        return end

    def _side(self, location: EndLocation, direction: Direction) -> Side:
        """Read the conditions of one direction of a pod from its node's firewall."""
        route = self._kernels[location.node].root.main.lookup(location.address)
        assert route is not None
        side = self._firewalls[location.node].side(direction, route.dev, location.address)
        pod = end_at(format_ip(location.address), 0, self.evidence)
        blocks = whole_blocks(policies_of(pod, direction, self.evidence), direction)
        return side._replace(conditions=(*side.conditions, *blocks))

    def _next_hops(self) -> dict[int, int]:
        """Return for each address that the outside can reach the address of the node to send to."""
        node_addresses = {name: parse_ip(address) for name, address in self.nodes.items()}
        next_hops: dict[int, int] = {}
        for name, kernel in self._kernels.items():
            for entry in kernel.root.addrs():
                next_hops[entry.ip] = node_addresses[name]
        for end in self.ends:
            for location in end.locations:
                next_hops[location.address] = node_addresses[location.node]
        for service in self.evidence.all("Service"):
            for address in map(parse_ip, only_ipv4(external_addresses(service))):
                # A load balancer sends to a node that has an endpoint.
                node = self._node_with_endpoint(service, next_hops)
                next_hops.setdefault(address, node or min(node_addresses.values()))
        return next_hops

    def _node_with_endpoint(self, service: Object, next_hops: Mapping[int, int]) -> int | None:
        for endpoint in endpoints_of(service, None, self.evidence):
            if node := next_hops.get(parse_ip(endpoint.ip)):
                return node
        return None

    def _assigned_addresses(self) -> Iterator[int]:
        """Yield the addresses of all machines and pods, also failed ones, and all ClusterIPs."""
        yield from self.evidence.topology.by_address
        yield from map(parse_ip, self.evidence.pods_by_address)
        for service in self.evidence.all("Service"):
            cluster_ip = service["spec"].get("clusterIP")
            if cluster_ip not in (None, "", "None"):
                yield parse_ip(cluster_ip)

    def _connect_outside(self, next_hops: Mapping[int, int]) -> None:
        """Route the cluster's addresses from the outside, and give it the external endpoints."""
        unroutable = RESERVED - prefix(*ASSUMED_ADDRESSES)
        routable = {
            address: node for address, node in next_hops.items() if not unroutable.has(address)
        }
        self.outside.add_routes(routable)
        endpoints = set()
        for service in self.evidence.all("Service"):
            for endpoint in endpoints_of(service, None, self.evidence):
                endpoints.add(parse_ip(endpoint.ip))
        for address in sorted(endpoints):
            self.add_outside(address)

    def add_outside(self, address: int) -> bool:
        """Give an address to the outside, if possible; return whether the outside has it."""
        is_free = not self.used.has(address) and not RESERVED.has(address)
        if is_free and address not in self.blueprint.stale_endpoints:
            self.outside.add(address)
        return address in self.outside.addresses

    async def walk(self, flows: Iterable[Flow], progress: Progress) -> dict[Flow, list[Path]]:
        """Send each flow through the nodes' packet paths, once for each choice on its way."""
        paths: dict[Flow, list[Path]] = {flow: [] for flow in flows}
        distinct = list(paths)
        async with contextlib.AsyncExitStack() as stack:
            walker = Walker(self._walked, self.cluster.control, stack)
            for start in range(0, len(distinct), MAX_FLOWS):
                progress(f"{start:,} of {len(distinct):,} probes")
                for path in await walker.paths_of(distinct[start : start + MAX_FLOWS]):
                    paths[path.flow].append(path)
        return paths

    async def cause(self, failed: Path, lookup: Lookup | None = None) -> str:
        """Explain a failed path, which can be the query of a ``lookup``."""
        # The explainers are fifty modules, which a report without causes does not need.
        from podwire.diagnosis.core.causes import explain
        from podwire.diagnosis.core.explainers import symptoms
        from podwire.diagnosis.core.flows.outcomes import attempt_of
        from podwire.diagnosis.daemons import with_reasons

        # Probes record no steps, so the path is walked again with the same choices.
        async with contextlib.AsyncExitStack() as stack:
            walker = Walker(self._walked, self.cluster.control, stack)
            [path] = await walker.follow([Path(failed.flow, dict(failed.options))], records=True)
        exchange = path.exchange(walker.routers)
        attempt = attempt_of(Failure(path.flow, (exchange,), 1.0), exchange, self.evidence)
        if lookup is not None:
            query = replace(exchange, purpose="lookup")
            attempt = replace(attempt, lookup=lookup, exchanges=(query,))
        finding = explain(attempt, self.evidence)
        if finding is None:
            # Only kube-proxy knows which setting of a Service has made it drop a packet.
            evidence = await with_reasons(
                self.evidence, [attempt], self._walked, self.cluster.control
            )
            finding = explain(attempt, evidence) or symptoms.describe(attempt, evidence.pod_names)
        return self.reworded(finding.cause if finding else exchange.text, path.flow.source)

    def why_absent(self, name: str) -> str:
        """Explain why a workload has no running pod, or that it or a Service does not exist."""
        if name not in self.workloads:
            return f"{name} does not exist"
        return f"{name} has no running pod: {self.stuck.get(name, 'its pods are being deleted')}"

    @cached_property
    def stuck(self) -> dict[str, str]:
        """For each workload, why one of its pods does not run, unless that pod was replaced."""
        reasons: dict[str, str] = {}
        for pod in self.evidence.all("Pod"):
            if self._node_of(pod) or stand_in_of(pod):
                continue
            workload, node = workload_of(pod), pod["spec"].get("nodeName")
            # A pod with a stable name is replaced only when it is gone, which needs its node.
            is_replaced = is_deleting(pod) and not _HAS_STABLE_PODS.search(workload)
            if not node or node in self.nodes:
                reason = why_not_ready(pod).partition(" preemption:")[0]
                reasons[workload] = without_added_node(reason).removesuffix(".")
            elif not is_replaced:
                reasons.setdefault(workload, f"nothing replaces its pod on {node}")
        return reasons

    def reworded(self, cause: str, source: str = "") -> str:
        """Replace the names in a cause that the input does not have: of pods, and of the client.

        ``source`` is the address from which the failed connection was sent.
        """
        client_name = "the outside"
        if source and parse_ip(source) in self.outside.addresses:
            client_name = source
        cause = without_added_node(cause).replace(f"{MACHINE} ({source})", MACHINE)
        cause = cause.replace(f"{MACHINE} has the address", "the outside host has the address")
        cause = without_assumed_addresses(without_assigned(cause, self.assigned_node_ports))
        cause = _without_revisions(cause).replace(f"={OTHER_VALUE}", "=*")
        names = self._names | {MACHINE: client_name}
        return _NAME.sub(lambda match: names.get(match[0], match[0]), cause).removesuffix(".")


def _without_revisions(cause: str) -> str:
    """Omit a pod's revision from the labels in a selector mismatch, unless it is selected."""
    selector, separator, labels = cause.partition("no pod matches; ")
    for key in _REVISION_LABELS:
        if key not in selector:
            labels = re.sub(rf",{key}=[\w-]+|(?<= ){key}=[\w-]+,", "", labels)
    return selector + separator + labels


def _generated_names(pods: Iterable[Object]) -> dict[str, str]:
    """Map each generated name of a pod, with and without its namespace, to its workload."""
    names = {}
    for pod in pods:
        workload = workload_of(pod)
        if stand_in := stand_in_of(pod):
            names[name_of(pod)] = names[label(pod)] = stand_in
            if not stand_in.startswith(namespace_of(pod)):
                names[namespace_of(pod)] = namespace_in(stand_in)
        elif not _HAS_STABLE_PODS.search(workload):
            names[name_of(pod)] = names[label(pod)] = workload or "cluster DNS"
    return names


def _names_a_node(obj: Object) -> bool:
    """Return whether a pod or a controller chooses its node, instead of the scheduler."""
    pod = dig(obj, "spec", "template") or obj
    return bool(dig(pod, "spec", "nodeName"))
