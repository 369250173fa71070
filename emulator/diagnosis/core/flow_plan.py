"""Chooses the flows that ``diagnose`` follows; their number is linear in pods and Services.

In a small cluster, every pod and node connects to every open port of a pod, and to every Service.
A larger one is sampled: each pod, each Service port and each pair of nodes is in at least one flow.

Many flows between machines share their walks.  A flow depends on each end together with the *shape*
of its machine's view of the other end, on each end together with the other machine's idea of it,
and on the routers' views of both.  It is taken to work if each of these *aspects* is part of a flow
that works.  That needs a few walks per machine.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, cast

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.emulator.diagnosis.core.attempt import Flow
from podwire.emulator.diagnosis.core.families import only, version_of
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    external_addresses,
    machine_of,
    ports_of,
    protocol_of,
    slices_of,
)
from podwire.emulator.diagnosis.core.services.pods import is_ready
from podwire.emulator.diagnosis.core.services.proxy_pods import backends
from podwire.emulator.diagnosis.core.services.sockets import is_closed, listeners_at
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.attempt import Protocol
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.walks import View

# Of one class, such as pods to Services, all combinations are followed up to this number.
MAX_COMBINATIONS: Final = 400
MAX_PORTS_PER_POD: Final = 4
# Nodes with changed kernels, from which every Service is followed.
MAX_CHANGED_NODES: Final = 3
_PROTOCOLS: Final = ("tcp", "udp")
# An aspect counts as the cause after it has been part of this many failed flows.
ATTEMPTS: Final = 4
_GOLDEN_RATIO: Final = (1 + 5**0.5) / 2


class _Target(NamedTuple):
    address: str
    port: int
    protocol: Protocol


class _Client(NamedTuple):
    node: str
    source: str

    def to(self, target: _Target, *, full_size: bool = True) -> Flow:
        return Flow(self.node, self.source, target.address, target.port, target.protocol, full_size)


def planned_flows(evidence: Evidence) -> list[Flow]:
    """Return the flows of all IP versions."""
    plans = (_Plan(evidence.of_version(each)) for each in evidence.versions)
    return [*dict.fromkeys(flow for each in plans for flow in each.flows())]


def _sample(clients: Sequence[_Client], targets: Sequence[_Target]) -> Iterator[Flow]:
    """Combine all clients with all targets, or each with some of the others."""
    longer, shorter = max(len(clients), len(targets)), min(len(clients), len(targets))
    rounds = min(shorter, max(1, MAX_COMBINATIONS // max(1, longer)))
    for shift in range(rounds):
        for index in range(longer):
            # The shift applies to the shorter list.
            near, far = (index, index + shift) if len(clients) == longer else (index + shift, index)
            yield clients[near % len(clients)].to(targets[far % len(targets)])


class _Plan:
    """The clients and targets of one IP version."""

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self._nodes, self._outside = self._machines("node"), self._machines("client")
        running = {each.node for each in self._nodes}
        self._pods = [
            _Client(owner.node, address)
            for address, pod in evidence.pods_by_address.items()
            if (owner := evidence.owners.get(address)) and owner.node in running
            if "deletionTimestamp" not in pod["metadata"]
        ]
        self._endpoint_counts: dict[_Target, int] = {}
        self._servers = {pod: self._open_ports(pod.source) for pod in self._pods}

    def _machines(self, kind: Literal["node", "client"]) -> list[_Client]:
        evidence, found = self._evidence, []
        for each in evidence.topology.of_kind(kind):
            own = only(map(format_ip, (each.ip, *each.addresses)), evidence.version)
            if own and each.name in evidence.nodes and each.name not in evidence.starting:
                found.append(_Client(each.name, own[0]))
        return found

    def _open_ports(self, address: str) -> list[_Target]:
        listeners = listeners_at(address, self._evidence)
        ports = sorted({(each["protocol"], each["port"]) for each in listeners})
        return [
            _Target(address, port, cast("Protocol", protocol))
            for protocol, port in ports
            # A client's unconnected UDP socket looks like a server's.
            if protocol == "tcp" and not is_closed(address, port, protocol, self._evidence)
        ][:MAX_PORTS_PER_POD]

    def flows(self) -> Iterator[Flow]:
        """Yield the flows; those that users are most likely to miss come first."""
        inner, outer, dns = self._frontends()
        servers = [target for each in self._servers.values() for target in each]
        yield from (pod.to(target) for target in dns for pod in self._pods)
        yield from self._to_services(self._pods, inner)
        yield from _sample(self._pods, servers)
        yield from self._between_nodes()
        yield from self._to_backends()
        yield from self._to_services(self._outside, outer)
        yield from self._to_services(self._nodes, [*inner, *outer])
        yield from _sample(self._nodes, servers)
        yield from self._of_kubelets()
        sessions = (each for node in self._evidence.nodes.values() for each in node["sessions"])
        if self._evidence.topology.is_routed or not all(each["up"] for each in sessions):
            addresses = [_Target(each.source, 0, "icmp") for each in self._nodes]
            yield from _sample([*self._nodes, *self._outside], addresses)

    def _to_services(self, clients: Sequence[_Client], ports: Sequence[_Target]) -> Iterator[Flow]:
        """Connect to each port from as many clients as the number of endpoints allows."""
        paths = sum(self._endpoint_counts[each] for each in ports)
        count = min(len(clients), max(1, MAX_COMBINATIONS // max(1, paths)))
        # Nodes that have just what their daemons want treat a Service alike.
        changed = {each.node: each for each in clients if self._is_changed(each.node)}
        for index, target in enumerate(ports):
            turns = (index + turn * len(clients) // count for turn in range(count))
            chosen = [clients[turn % len(clients)] for turn in turns]
            for client in (*chosen, *islice(changed.values(), MAX_CHANGED_NODES)):
                yield client.to(target, full_size=paths <= MAX_COMBINATIONS)

    def _is_changed(self, node: str) -> bool:
        state = self._evidence.nodes[node]
        root = state["namespaces"][0]
        return bool(state["mismatches"] or root.get("deviations") or root.get("has_user_rules"))

    def _of_kubelets(self) -> Iterator[Flow]:
        """Connect each node with its own pods, as the kubelet's probes do."""
        nodes = {each.node: each for each in self._nodes}
        for pod, ports in self._servers.items():
            # A container that its probes keep restarting has no open port most of the time.
            is_down = not ports and not is_ready(self._evidence.pods_by_address[pod.source])
            targets = [_Target(pod.source, 0, "icmp")] if is_down else ports
            yield from map(nodes[pod.node].to, targets)

    def _between_nodes(self) -> Iterator[Flow]:
        """Connect each node's pods with those of each other node."""
        clients = {each.node: each for each in (*self._nodes, *self._pods)}
        targets = {pod.node: _Target(pod.source, 0, "icmp") for pod in self._pods}
        targets |= {pod.node: ports[0] for pod, ports in self._servers.items() if ports}
        for near, client in clients.items():
            yield from (client.to(target) for far, target in targets.items() if near != far)

    def _frontends(self) -> tuple[list[_Target], list[_Target], list[_Target]]:
        """Return the Services' ports within the cluster, for outside clients, and of DNS."""
        evidence = self._evidence
        inner: list[_Target] = []
        outer: list[_Target] = []
        dns: list[_Target] = []
        known_until = self._known_until()
        for service in evidence.all("Service"):
            address = service["spec"].get("clusterIP")
            if not address or is_headless(service) or version_of(address) != evidence.version:
                continue
            if max(map(resource_version, (service, *slices_of(service, evidence)))) > known_until:
                continue
            is_dns = service is evidence.get("Service", "kube-dns", "kube-system")
            for port in ports_of(service):
                # The checks of Services report a port without endpoints.
                count = len(endpoints_of(service, port, evidence))
                if protocol_of(port) not in _PROTOCOLS or not count:
                    continue
                target = _Target(address, port["port"], cast("Protocol", protocol_of(port)))
                if not is_dns:
                    own = [*self._outer(service, port, target)]
                    self._endpoint_counts |= dict.fromkeys((target, *own), count)
                    inner.append(target)
                    outer += own
                elif target.protocol == "udp":
                    dns.append(target)
        return inner, outer, dns

    def _known_until(self) -> float:
        """Return the revision up to which every working kube-proxy has applied the Services."""
        states = (self._evidence.nodes[each.node] for each in self._nodes)
        working = (
            each["proxy"]["version"]
            for each in states
            if not each["daemon_faults"] and all(session["up"] for session in each["sessions"])
        )
        return min(filter(None, working), default=float("inf"))

    def _outer(self, service: Object, port: Object, inner: _Target) -> Iterator[_Target]:
        evidence = self._evidence
        for address in only(external_addresses(service), evidence.version):
            yield inner._replace(address=address)
        if not (number := port.get("nodePort")):
            return
        nodes = self._nodes
        if service["spec"].get("externalTrafficPolicy") == "Local":
            hosts = {machine_of(e.node, evidence) for e in endpoints_of(service, port, evidence)}
            nodes = [each for each in nodes if each.node in hosts]
        yield from (_Target(each.source, number, inner.protocol) for each in nodes)

    def _to_backends(self) -> Iterator[Flow]:
        """Connect the proxies of Ingresses and Gateways with the endpoints that they need."""
        evidence, groups = self._evidence, dict[tuple[tuple[str, int], ...], list[_Client]]()
        for pod in self._pods:
            groups.setdefault((*evidence.derived(backends).get(pod.source, ()),), []).append(pod)
        for servers, pods in groups.items():
            own = (each for each in servers if version_of(each[0]) == evidence.version)
            yield from _sample(pods, [_Target(*each, "tcp") for each in own])


def aspects(flow: Flow, near: View, far: View, transit: Mapping[str, int]) -> Sequence[Hashable]:
    """``near`` is the source's view of the destination, and ``far`` the reverse."""
    _, source, address, port, protocol, full_size = flow
    return (
        (0, source, near[0], port, protocol, full_size),
        (1, address, far[0], port, protocol, full_size),
        (2, address, near[1], full_size),
        (3, source, far[1], full_size),
        (4, transit[source], transit[address], port, protocol, full_size),
    )


class Cover:
    """The flows whose result is not known yet, with the numbers of their aspects."""

    def __init__(self, flows: Mapping[Flow, Sequence[int]]) -> None:
        self._aspects, items = flows, [*flows.items()]
        # In their order, all of the first choice would depend on the first machine.
        scattered = sorted(range(len(items)), key=lambda index: index * _GOLDEN_RATIO % 1)
        self._open = dict(items[index] for index in scattered)
        self._working: set[int] = set()

    def choose(self) -> list[Flow]:
        """Return a flow for each doubtful aspect, with as few others as possible."""
        chosen, covered = [], set(self._working)
        for flow, own in self._open.copy().items():
            if not covered.issuperset(own):
                chosen.append(flow)
                covered.update(own)
                del self._open[flow]
        return chosen

    def add_working(self, flows: Iterable[Flow]) -> None:
        """Take the chosen flows that are known to work."""
        self._working.update(each for flow in flows for each in self._aspects[flow])
        doubtful = [each for each in self._open.items() if not self._working.issuperset(each[1])]
        self._open = dict(sorted(doubtful, key=lambda each: len({*each[1]} - self._working)))
