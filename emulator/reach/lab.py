"""The cluster of the user's objects in virtual time, and the ways to look into it."""

from __future__ import annotations

import contextlib
import re
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from podwire.emulator.diagnosis.core import symptoms
from podwire.emulator.diagnosis.core.attempt import Failure
from podwire.emulator.diagnosis.core.causes import explain
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    external_addresses,
    label,
    machine_of,
    selected_pods,
)
from podwire.emulator.diagnosis.core.outcomes import attempt_of
from podwire.emulator.diagnosis.core.policies.drops import end_at, policies_of
from podwire.emulator.diagnosis.core.services.addresses import services_at
from podwire.emulator.diagnosis.core.walked_paths import Path
from podwire.emulator.diagnosis.gather import gather
from podwire.emulator.diagnosis.walker import MAX_FLOWS, Walker
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.reach.blueprint.install import why_not_ready
from podwire.emulator.reach.core.conditions import Firewall, whole_blocks
from podwire.emulator.reach.core.ends import RESERVED, End, EndLocation, merged, workload_of
from podwire.emulator.reach.core.ranges import prefix, union
from podwire.emulator.reach.outside import MACHINE, Outside

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.cluster.virtual.cluster import VirtualCluster
    from podwire.emulator.diagnosis.core.attempt import Flow, Lookup
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.reach.blueprint.plan import Blueprint
    from podwire.emulator.reach.core.conditions import Direction, Side
    from podwire.emulator.reach.inputs.model import Inputs
    from podwire.emulator.reach.outage import Outage

Progress = Callable[[str], None]
# An object's name, with or without its namespace.
_NAME: Final = re.compile(r"(?<![\w/=.-])([a-z0-9-]+/)?[a-z0-9][a-z0-9.-]*[a-z0-9]")


class Scenario(NamedTuple):
    """The user's objects, the cluster that was planned for them, and the nodes that will fail."""

    inputs: Inputs
    blueprint: Blueprint
    outage: Outage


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
        self.cluster, self.api, self.scenario, self.evidence = cluster, api, scenario, evidence
        self.inputs, self.blueprint, self.outage = scenario
        self.status = cluster.status()
        hosts = {each.name: each for each in cluster.nodes if each.name in evidence.nodes}
        client = hosts.pop(MACHINE)
        self._kernels = {name: each.node.kernel for name, each in hosts.items()}
        # The addresses of the nodes that work.
        self.nodes = {name: each.address for name, each in hosts.items()}
        is_down = self.outage.stops_api and self.blueprint.api_node not in self.nodes
        self.why_api_is_down = f"the API server's node {self.blueprint.api_node} is down" * is_down
        # To a walker, a machine without a name drops every frame.
        named = [e if e["name"] in hosts else {**e, "name": ""} for e in self.status["nodes"]]
        self._walked = cast("ClusterStatus", {**self.status, "nodes": named})
        self.outside = outside or Outside(
            client.node.kernel, parse_ip(client.address), self._kernels.values()
        )
        self._firewalls = {k: Firewall(v.root.netfilter) for k, v in self._kernels.items()}
        pods = [each for each in evidence.all("Pod") if self._node_of(each)]
        self.ends = merged([*map(self._end_of, pods)])
        self.by_address: dict[int, list[End]] = defaultdict(list)
        for end in self.ends:
            for place in end.locations:
                self.by_address[place.address].append(end)
        self._names = {
            name: workload_of(pod) or "cluster DNS"
            for pod in evidence.all("Pod")
            if not re.search("/(pod|statefulset)/", workload_of(pod))
            for name in (name_of(pod), label(pod))
        }
        self.workloads = {*map(workload_of, evidence.all("Pod"))} - {""}
        templates = (dig(each, "spec", "template") or each for each in self.blueprint.objects)
        # Whether the input chooses a node for any pod; otherwise the scheduler has placed all.
        self.has_placement = any(dig(each, "spec", "nodeName") for each in templates)
        self.has_policies = any(e.object["kind"].endswith("Policy") for e in self.inputs.documents)
        dns = services_at(self.blueprint.cluster["kubelet"].get("clusterDNS", ""), evidence)
        servers = (pod for each in dns for pod in selected_pods(each, evidence))
        self.is_dns_unknown = any(map(self.is_unknown, servers))
        own = (*self.blueprint.pod_ranges, Prefix.parse(evidence.service_cidr))
        nodes = Prefix.parse(self.blueprint.cluster["nodeNetwork"]["cidr"].partition(",")[0])
        # Those of pods and Services.  Where they share a range with machines, so may other hosts.
        self.ranges = union(prefix(*each) for each in own)
        self.own_ranges = self.ranges - prefix(*nodes)
        self._connect_outside()

    @classmethod
    async def of(
        cls,
        cluster: VirtualCluster,
        api: RestClient,
        scenario: Scenario,
        earlier: Lab | None = None,
    ) -> Lab:
        """Read the cluster's current state."""
        evidence = await gather(api, cluster.status(), cluster.control)
        return cls(cluster, api, scenario, evidence, earlier.outside if earlier else None)

    def _node_of(self, pod: Object) -> str:
        """Return the machine of a pod that runs, or ""."""
        node = machine_of(pod["spec"].get("nodeName") or "", self.evidence)
        is_running = dig(pod, "status", "podIP") and not is_deleting(pod)
        return node if is_running and node in self.nodes else ""

    def is_unknown(self, pod: Object) -> bool:
        """Return whether a policy that is not enforced may select a pod."""
        namespace = self.evidence.get("Namespace", namespace_of(pod))
        labels = dig(namespace, "metadata", "labels") or {}
        return any(each.may_select(pod, labels) for each in self.inputs.unenforced)

    def _end_of(self, pod: Object) -> End:
        node, address = self._node_of(pod), parse_ip(pod["status"]["podIP"])
        end = End(workload_of(pod), [EndLocation(node, address)], (address,), pod)
        end.is_unknown, root = self.is_unknown(pod), self._kernels[node].root
        if end.is_host:
            end.addresses += tuple(each.ip for each in root.addrs() if each.scope == "global")
        else:
            place = end.locations[0]
            end.ingress, end.egress = self._side(place, "ingress"), self._side(place, "egress")
        return end

    def _side(self, place: EndLocation, direction: Direction) -> Side:
        route = self._kernels[place.node].root.main.lookup(place.address)
        assert route is not None
        side = self._firewalls[place.node].side(direction, route.dev, place.address)
        pod = end_at(format_ip(place.address), 0, self.evidence)
        blocks = whole_blocks(policies_of(pod, direction, self.evidence), direction)
        return side._replace(conditions=(*side.conditions, *blocks))

    def _connect_outside(self) -> None:
        """Find the addresses that the cluster uses, and route them from the outside."""
        evidence, nodes = self.evidence, {k: parse_ip(v) for k, v in self.nodes.items()}
        hops = {e.ip: nodes[name] for name, k in self._kernels.items() for e in k.root.addrs()}
        hops |= {each.address: nodes[each.node] for end in self.ends for each in end.locations}
        used, endpoints = {*evidence.topology.by_address}, set()
        for service in evidence.all("Service"):
            own = endpoints_of(service, None, evidence)
            endpoints |= {parse_ip(each.ip) for each in own}
            # A load balancer sends to a node that has an endpoint.
            entry = next((hops[parse_ip(e.ip)] for e in own if parse_ip(e.ip) in hops), None)
            for address in map(parse_ip, external_addresses(service)):
                hops.setdefault(address, entry or min(nodes.values()))
            if (address := service["spec"].get("clusterIP")) not in (None, "", "None"):
                used.add(parse_ip(address))
        used |= {parse_ip(each) for each in evidence.pods_by_address}
        self.used = union(prefix(each, 32) for each in {*used, *hops})
        self.outside.add_routes({k: v for k, v in hops.items() if not RESERVED.has(k)})
        for address in sorted(endpoints):
            self.add_outside(address)

    def add_outside(self, address: int) -> bool:
        """Give an address to the outside, if possible; return whether the outside has it."""
        if not self.used.has(address) and not RESERVED.has(address):
            self.outside.add(address)
        return address in self.outside.addresses

    async def walk(self, flows: Iterable[Flow], progress: Progress) -> dict[Flow, list[Path]]:
        """Send each flow through the nodes' packet paths, once for each choice on its way."""
        found: dict[Flow, list[Path]] = {each: [] for each in flows}
        distinct = [*found]
        async with contextlib.AsyncExitStack() as stack:
            walker = Walker(self._walked, self.cluster.control, stack)
            for at in range(0, len(distinct), MAX_FLOWS):
                progress(f"{at:,} of {len(distinct):,} probes")
                for path in await walker.paths_of(distinct[at : at + MAX_FLOWS]):
                    found[path.flow].append(path)
        return found

    async def cause(self, failed: Path, lookup: Lookup | None = None) -> str:
        """Explain a failed path, which can be the query of a ``lookup``."""
        async with contextlib.AsyncExitStack() as stack:
            walker = Walker(self._walked, self.cluster.control, stack)
            [path] = await walker.follow([Path(failed.flow, dict(failed.options))], records=True)
        exchange = path.exchange(walker.routers)
        attempt = attempt_of(Failure(path.flow, (exchange,), 1.0), exchange, self.evidence)
        if lookup is not None:
            query = replace(exchange, purpose="lookup")
            attempt = replace(attempt, lookup=lookup, exchanges=(query,))
        names = self.evidence.pod_names
        found = explain(attempt, self.evidence) or symptoms.describe(attempt, names)
        return self.reworded(found.cause if found else exchange.text, path.flow.source)

    def why_absent(self, name: str) -> str:
        """Explain why a workload has no running pod, or that it or a Service does not exist."""
        if name not in self.workloads:
            return f"{name} does not exist"
        return f"{name} has no running pod: {self.stuck.get(name, 'its pods are being deleted')}"

    @cached_property
    def stuck(self) -> dict[str, str]:
        """Why a pod of a workload does not run, unless another one has replaced it."""
        found: dict[str, str] = {}
        for pod in (each for each in self.evidence.all("Pod") if not self._node_of(each)):
            name, node = workload_of(pod), pod["spec"].get("nodeName")
            is_replaced = is_deleting(pod) and not re.search("/(pod|statefulset)/", name)
            if not node or node in self.nodes:
                found[name] = why_not_ready(pod).partition(" preemption:")[0].removesuffix(".")
            elif not is_replaced:
                found.setdefault(name, f"nothing replaces its pod on {node}")
        return found

    def reworded(self, cause: str, source: str = "") -> str:
        """Replace the names in a cause that the input does not have."""
        is_outside = parse_ip(source) in self.outside.addresses if source else False
        cause = cause.replace(f"{MACHINE} ({source})", MACHINE)
        cause = cause.replace(f"{MACHINE} has the address", "the outside host has the address")
        names = self._names | {MACHINE: source if is_outside else "the outside"}
        return _NAME.sub(lambda each: names.get(each[0], each[0]), cause).removesuffix(".")
