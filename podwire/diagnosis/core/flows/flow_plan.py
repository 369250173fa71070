"""Chooses the flows that ``diagnose`` follows; their number is linear in pods and Services.

A flow is an imagined connection from a client to a target.  In a small cluster, every pod and node
connects to every open port of a pod, and to every Service.  A larger one is sampled: each pod, each
Service port and each pair of nodes is in at least one flow.  ``flow_cover`` then reduces the number
of flows between nodes that need a walk.
"""

from __future__ import annotations

from itertools import chain, islice
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, cast

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.diagnosis.core.model.attempt import Flow
from podwire.diagnosis.core.model.families import only, version_of
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.routing.relevance import has_all_sessions
from podwire.diagnosis.core.services.addresses import is_within, node_at, services_at
from podwire.diagnosis.core.services.closed_host_ports import is_meant_to_serve
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.services.proxy_pods import backends
from podwire.diagnosis.core.services.sockets import is_closed, open_ports
from podwire.diagnosis.core.views.host_ports import HostPort, host_ports
from podwire.diagnosis.core.views.objects import (
    endpoints_of,
    external_addresses,
    machine_of,
    ports_of,
    protocol_of,
    slices_of,
)
from podwire.diagnosis.core.views.resolvers import query_protocol
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.kube.client.unemulated_addresses import unemulated_addresses
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.attempt import Protocol
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import NodeState

# Of one class, such as pods to Services, all combinations are followed up to this number.
MAX_COMBINATIONS: Final = 400
MAX_PORTS_PER_POD: Final = 4
# Nodes with changed kernels, from which every Service is followed.
MAX_CHANGED_NODES: Final = 3
_PROTOCOLS: Final = ("tcp", "udp")


class _Target(NamedTuple):
    """The destination of a flow."""

    address: str
    port: int
    protocol: Protocol


def _ping(address: str) -> _Target:
    return _Target(address, port=0, protocol="icmp")


class _Client(NamedTuple):
    """A pod or machine with the address ``source``, on the machine ``node``."""

    node: str
    source: str

    def to(self, target: _Target, *, full_size: bool = True) -> Flow:
        """Return the flow from this client to a target."""
        return Flow(self.node, self.source, target.address, target.port, target.protocol, full_size)


class _Frontends(NamedTuple):
    """The addresses and ports of the Services that have endpoints."""

    # At ClusterIPs, without cluster DNS.
    internal: list[_Target]
    # At node ports, external IPs and load balancers.
    external: list[_Target]
    dns: list[_Target]


class Ends(NamedTuple):
    """The possible clients and destinations of one IP version, for flows beyond the plan."""

    outside: list[_Client]
    nodes: list[_Client]
    pods: list[_Client]
    # At the ClusterIPs that every node serves.
    service_targets: list[_Target]
    pod_targets: list[_Target]
    node_targets: list[_Target]


def ends_of(evidence: Evidence) -> Ends:
    """Return the ends of flows, in the evidence's IP version."""
    return _Plan(evidence).ends()


def planned_flows(evidence: Evidence) -> list[Flow]:
    """Return the distinct flows of all IP versions, the most important ones of each first."""
    flows: list[Flow] = []
    for version in evidence.versions:
        flows += _Plan(evidence.of_version(version)).flows()
    return list(dict.fromkeys(flows))


def server_of(flow: Flow, evidence: Evidence) -> str:
    """Return the server if a flow is a node's own connection to the API server or etcd, else ""."""
    if flow.node in evidence.nodes and flow.source not in evidence.pods_by_address:
        for server in evidence.nodes[flow.node]["servers"]:
            if (server["address"], server["port"]) == (flow.address, flow.port):
                return server["name"]
    return ""


def _sample(clients: Sequence[_Client], targets: Sequence[_Target]) -> Iterator[Flow]:
    """Combine all clients with all targets or, if those are too many, each with some of the others.

    A round pairs each item of the longer list with one of the shorter list.  Each further round
    shifts the shorter list by one.
    """
    if not clients or not targets:
        return
    shorter, longer = sorted((len(clients), len(targets)))
    affordable_rounds = max(1, MAX_COMBINATIONS // longer)
    for shift in range(min(shorter, affordable_rounds)):
        for index in range(longer):
            shifted = (index + shift) % shorter
            if len(clients) == longer:
                yield clients[index].to(targets[shifted])
            else:
                yield clients[shifted].to(targets[index])


class _Plan:
    """The clients and targets of one IP version."""

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self._nodes = self._running_machines("node")
        self._outside = self._running_machines("client")
        self._pods = self._running_pods()
        self._ports_by_pod = {pod: self._open_ports(pod.source) for pod in self._pods}
        self._unemulated = set(
            chain.from_iterable(map(unemulated_addresses, evidence.all("Service")))
        )
        # Filled by ``_frontends``.
        self._endpoint_counts: dict[_Target, int] = {}

    def _running_machines(self, kind: Literal["node", "client"]) -> list[_Client]:
        evidence = self._evidence
        clients = []
        for machine in evidence.topology.of_kind(kind):
            addresses = only(map(format_ip, machine.addresses), evidence.version)
            is_running = machine.name in evidence.nodes and machine.name not in evidence.starting
            if addresses and is_running:
                clients.append(_Client(machine.name, addresses[0]))
        return clients

    def _running_pods(self) -> list[_Client]:
        running_nodes = {node.node for node in self._nodes}
        clients = []
        for address, pod in self._evidence.pods_by_address.items():
            owner = self._evidence.owners.get(address)
            is_terminating = "deletionTimestamp" in pod["metadata"]
            if owner and owner.node in running_nodes and not is_terminating:
                clients.append(_Client(owner.node, address))
        return clients

    def _open_ports(self, address: str) -> list[_Target]:
        """Return the lowest TCP ports on which a pod accepts connections."""
        # UDP is omitted, because a client's unconnected socket looks like a server's.
        targets = []
        for port in open_ports(address, "tcp", self._evidence):
            if is_closed(address, port, "tcp", self._evidence):
                continue  # the socket is bound to another address
            targets.append(_Target(address, port, "tcp"))
        return targets[:MAX_PORTS_PER_POD]

    def flows(self) -> Iterator[Flow]:
        """Yield the flows; those whose failure users are most likely to notice come first."""
        frontends = self._frontends()
        pod_ports = list(chain.from_iterable(self._ports_by_pod.values()))
        for target in frontends.dns:
            for pod in self._pods:
                if target.protocol in ("udp", self._query_protocol(pod)):
                    yield pod.to(target)
        # The first flow that fails is the example, and users' pods are the likelier clients.
        to_services = self._to_services(self._pods, frontends.internal)
        yield from sorted(to_services, key=self._is_from_system_pod)
        yield from _sample(self._pods, pod_ports)
        yield from self._between_nodes()
        yield from self._to_backends()
        routed = [each for each in frontends.external if each.address not in self._unemulated]
        yield from self._to_services(self._outside, routed)
        for client in self._outside:
            yield from self._to_services([client], self._routed_by(client, frontends.internal))
        yield from self._to_services(self._nodes, frontends.internal + frontends.external)
        yield from self._to_host_ports()
        yield from _sample(self._nodes, pod_ports)
        yield from self._of_kubelets()
        yield from self._to_servers()
        # On one segment, sessions that are up already show that the machines reach each other.
        states = self._evidence.nodes.values()
        if self._evidence.topology.is_routed or not all(map(has_all_sessions, states)):
            pings = [_ping(node.source) for node in self._nodes]
            yield from _sample(self._nodes + self._outside, pings)

    def ends(self) -> Ends:
        """Return all clients, and a target for each Service port, pod and node."""
        specs = (service["spec"] for service in self._proxied_services())
        local = {
            spec["clusterIP"] for spec in specs if spec.get("internalTrafficPolicy") == "Local"
        }
        frontends = self._frontends()
        services = [
            each for each in frontends.internal + frontends.dns if each.address not in local
        ]
        pods = [
            ports[0] if ports else _ping(pod.source) for pod, ports in self._ports_by_pod.items()
        ]
        nodes = [_ping(node.source) for node in self._nodes]
        return Ends(self._outside, self._nodes, self._pods, services, pods, nodes)

    def _routed_by(self, client: _Client, targets: Sequence[_Target]) -> list[_Target]:
        """Return the Services of pods for which a user has given a client a route via a node."""
        nodes = {node.source for node in self._nodes}
        prefixes = [
            each["subject"]
            for each in self._evidence.nodes[client.node]["namespaces"][0]["deviations"]
            if each["kind"] == "foreign-route" and not nodes.isdisjoint(each["found"].split())
        ]
        return [
            target
            for target in targets
            if any(is_within(target.address, prefix) for prefix in prefixes)
            and any(e["spec"].get("selector") for e in services_at(target.address, self._evidence))
        ]

    def _is_from_system_pod(self, flow: Flow) -> bool:
        return namespace_of(self._evidence.pods_by_address[flow.source]) == "kube-system"

    def _query_protocol(self, pod: _Client) -> str:
        return query_protocol(self._evidence.pods_by_address[pod.source], self._evidence)

    def _to_services(self, clients: Sequence[_Client], ports: Sequence[_Target]) -> Iterator[Flow]:
        """Connect to each port from as many clients as the number of endpoints allows."""
        if not ports:
            return
        # A flow to a Service has one path for each endpoint.
        paths = sum(self._endpoint_counts[target] for target in ports)
        clients_per_port = min(len(clients), max(1, MAX_COMBINATIONS // paths))
        full_size = paths <= MAX_COMBINATIONS
        on_changed_nodes = self._one_per_changed_node(clients)
        for index, target in enumerate(ports):
            # The clients are evenly spaced, and each port begins with the next one.
            for turn in range(clients_per_port):
                offset = turn * len(clients) // clients_per_port
                yield clients[(index + offset) % len(clients)].to(target, full_size=full_size)
            for client in on_changed_nodes:
                yield client.to(target, full_size=full_size)

    def _one_per_changed_node(self, clients: Sequence[_Client]) -> list[_Client]:
        """Return a client on each of the first nodes that differ from what their daemons want.

        All other nodes treat a Service alike, so a sample of them suffices.
        """
        by_node = {}
        for client in clients:
            if _is_changed(self._evidence.nodes[client.node]):
                by_node[client.node] = client
        return list(by_node.values())[:MAX_CHANGED_NODES]

    def _to_host_ports(self) -> Iterator[Flow]:
        """Connect to each host port from its node, another one, a pod on each, and outside."""
        flows = (
            client.to(target)
            for port, target in self._host_port_targets()
            for client in self._clients_of(port)
        )
        return islice(flows, MAX_COMBINATIONS)

    def _host_port_targets(self) -> Iterator[tuple[HostPort, _Target]]:
        """Yield the host ports that users' pods serve, those on changed nodes first."""
        evidence = self._evidence
        addresses = {node.node: node.source for node in self._nodes}
        ports = [each for each in evidence.derived(host_ports) if each.node in addresses]
        for port in sorted(ports, key=lambda each: not _is_changed(evidence.nodes[each.node])):
            address = addresses[port.node]
            if not port.covers(address):
                address = port.host_ip
                if address not in evidence.owners or node_at(address, evidence) != port.node:
                    continue
            if port.protocol in _PROTOCOLS and is_meant_to_serve(port, evidence):
                yield port, _Target(address, port.port, cast("Protocol", port.protocol))

    def _clients_of(self, port: HostPort) -> Iterator[_Client]:
        """Yield a client for each way to a host port, since each needs other rules."""
        server = port.pod["status"]["podIP"]
        for clients in (self._outside, self._nodes, self._pods):
            remote = (each for each in clients if each.node != port.node)
            local = (each for each in clients if each.node == port.node)
            if clients is self._pods:
                local = (each for each in local if each.source != server)
            yield from islice(remote, 1)
            yield from islice(local, 1)

    def _of_kubelets(self) -> Iterator[Flow]:
        """Connect each node with its own pods, as the kubelet's probes do."""
        nodes = {node.node: node for node in self._nodes}
        for pod, ports in self._ports_by_pod.items():
            kubelet = nodes[pod.node]
            for target in ports:
                yield kubelet.to(target)
            # A container that its probes keep restarting has no open port most of the time.
            if not ports and not is_ready(self._evidence.pods_by_address[pod.source]):
                yield kubelet.to(_ping(pod.source))

    def _to_servers(self) -> Iterator[Flow]:
        """Connect each node with the API server and etcd; its open connections can hide a fault."""
        evidence = self._evidence
        for node in self._nodes:
            for server in evidence.nodes[node.node]["servers"]:
                is_running = server["name"] not in evidence.outages
                if is_running and version_of(server["address"]) == evidence.version:
                    yield node.to(_Target(server["address"], server["port"], "tcp"))

    def _between_nodes(self) -> Iterator[Flow]:
        """Connect a pod of each node, or else the node itself, with a pod of each other node."""
        # In both tables, a later entry replaces an earlier one of the same node.
        clients = {client.node: client for client in self._nodes + self._pods}
        targets = {end.node: _ping(end.source) for end in (*self._tunnel_ends(), *self._pods)}
        for pod, ports in self._ports_by_pod.items():
            if ports:
                targets[pod.node] = ports[0]
        for client in clients.values():
            for node, target in targets.items():
                if node != client.node:
                    yield client.to(target)

    def _tunnel_ends(self) -> Iterator[_Client]:
        """Yield the first address of each pod subnet of a custom network, if its node has it.

        No check knows which routes such a network needs, so nodes without pods need flows too.
        """
        evidence = self._evidence
        if not evidence.has_custom_network:
            return
        for node in self._nodes:
            firsts = (subnet.partition("/")[0] for subnet in evidence.nodes[node.node]["subnets"])
            for address in only(firsts, evidence.version):
                if address in evidence.owners:
                    yield _Client(node.node, address)

    def _frontends(self) -> _Frontends:
        """Collect the addresses and ports of the Services, and count the endpoints behind each."""
        evidence = self._evidence
        frontends = _Frontends(internal=[], external=[], dns=[])
        dns_service = evidence.get("Service", "kube-dns", "kube-system")
        for service in self._proxied_services():
            for port in ports_of(service):
                protocol = cast("Protocol", protocol_of(port))
                # The checks of Services report a port without endpoints.
                endpoints = endpoints_of(service, port, evidence)
                count = len(endpoints)
                if protocol not in _PROTOCOLS or count == 0:
                    continue
                if any(endpoint.ip in self._unemulated for endpoint in endpoints):
                    continue
                internal = _Target(service["spec"]["clusterIP"], port["port"], protocol)
                if service is not dns_service:
                    external = list(self._external_targets(service, port, internal))
                    self._endpoint_counts |= dict.fromkeys((internal, *external), count)
                    frontends.internal.append(internal)
                    frontends.external.extend(external)
                elif protocol == "udp" or port["port"] == DNS_PORT:
                    frontends.dns.append(internal)
        return frontends

    def _proxied_services(self) -> Iterator[Object]:
        """Yield the Services of this IP version for which every working kube-proxy has rules."""
        evidence = self._evidence
        applied_revision = self._applied_revision()
        for service in evidence.all("Service"):
            address = service["spec"].get("clusterIP")
            if not address or is_headless(service) or version_of(address) != evidence.version:
                continue
            revision = max(map(resource_version, (service, *slices_of(service, evidence))))
            if revision <= applied_revision:
                yield service

    def _applied_revision(self) -> float:
        """Return the revision up to which every working kube-proxy has applied the Services."""
        revisions = []
        for node in self._nodes:
            state = self._evidence.nodes[node.node]
            is_working = not state["daemon_faults"] and has_all_sessions(state)
            if is_working and state["proxy"]["version"]:
                revisions.append(state["proxy"]["version"])
        return min(revisions, default=float("inf"))

    def _external_targets(
        self, service: Object, port: Object, internal: _Target
    ) -> Iterator[_Target]:
        """Yield the addresses at which clients outside the cluster can use a Service's port."""
        evidence = self._evidence
        for address in only(external_addresses(service), evidence.version):
            yield internal._replace(address=address)
        node_port = port.get("nodePort")
        if not node_port:
            return
        nodes = self._nodes
        if service["spec"].get("externalTrafficPolicy") == "Local":
            endpoints = endpoints_of(service, port, evidence)
            hosts = {machine_of(endpoint.node, evidence) for endpoint in endpoints}
            nodes = [node for node in nodes if node.node in hosts]
        for node in nodes:
            yield _Target(node.source, node_port, internal.protocol)

    def _to_backends(self) -> Iterator[Flow]:
        """Connect the proxies of Ingresses and Gateways with the endpoints that they need."""
        evidence = self._evidence
        # The replicas of one proxy have the same endpoints.
        needed = evidence.derived(backends)
        pods_by_endpoints = by_key((tuple(needed.get(pod.source, ())), pod) for pod in self._pods)
        for endpoints, pods in pods_by_endpoints.items():
            targets = []
            for address, port in endpoints:
                if version_of(address) == evidence.version and address not in self._unemulated:
                    targets.append(_Target(address, port, "tcp"))
            yield from _sample(pods, targets)


def _is_changed(state: NodeState) -> bool:
    """Return whether a machine's kernel differs from what its daemons want."""
    root = state["namespaces"][0]
    return bool(state["mismatches"] or root["deviations"] or root["has_user_rules"])
