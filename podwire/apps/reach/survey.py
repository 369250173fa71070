"""Probes every pair of workloads, every Service and the outside, and fills a ``Table``.

The direct connections come first; ``core/matrix.py`` plans their probes.  Their results then show
which clients reach the same pods of a Service, so that one probe of the Service answers for them.
"""

from __future__ import annotations

import functools
from collections import defaultdict
from typing import TYPE_CHECKING, NamedTuple

from podwire.apps.reach.core.ends import (
    End,
    EndLocation,
    are_filtered,
    doubt_between,
    regions,
    routes,
)
from podwire.apps.reach.core.entrances import Via, source_ranges
from podwire.apps.reach.core.influence import NO_PAIR_DOUBT
from podwire.apps.reach.core.matrix import Matrix
from podwire.apps.reach.core.node_ports import why_not_exposed
from podwire.apps.reach.core.ranges import ALL_PORTS, NONE, SCTP_PORTS, Ranges, address_spans
from podwire.apps.reach.core.report import OUTSIDE, without_addresses
from podwire.apps.reach.core.services import API_SERVER, flow, frontends
from podwire.apps.reach.core.table import BLOCKED, Access, Table
from podwire.apps.reach.lookups import failed_lookups, unreliable_lookups, uses_cluster_dns
from podwire.apps.reach.outside import MACHINE
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.packet import DropReason

if TYPE_CHECKING:
    from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence

    from podwire.apps.reach.core.matrix import Probe, Result
    from podwire.apps.reach.core.report import Connection
    from podwire.apps.reach.core.services import Backend, Frontend
    from podwire.apps.reach.core.source_groups import SourceGroups
    from podwire.apps.reach.core.table import Key
    from podwire.apps.reach.lab import Lab, Progress
    from podwire.diagnosis.core.flows.walked_paths import Path
    from podwire.diagnosis.core.model.attempt import Flow


class _SharedProbe(NamedTuple):
    """The connections to a frontend whose result applies to several clients."""

    frontend: Frontend
    # In groups of ``SourceGroups``.
    clients: list[list[End]]
    flows: list[Flow]


async def probe_matrix(lab: Lab, matrix: Matrix, progress: Progress) -> None:
    """Send both rounds of a matrix's probes, and add their results to it."""

    async def send(probes: Sequence[Probe], direction: str) -> None:
        flows = [flow(probe.start, format_ip(probe.goal.address), probe.number) for probe in probes]
        paths = await lab.walk(flows, lambda text: progress(f"{direction}: {text}"))
        for probe, sent in zip(probes, flows, strict=True):
            matrix.add(probe, _result(probe, paths[sent][0]), is_egress=direction == "egress")

    await send(list(matrix.egress_probes()), "egress")
    await send(list(matrix.ingress_probes()), "ingress")


class Survey:
    """The probes of one state of the cluster; ``run`` sends them."""

    def __init__(self, lab: Lab, progress: Progress, earlier: Table | None = None) -> None:
        """The regions of the outside will refine those of the ``earlier`` state's table."""
        self.earlier = earlier or Table()
        self.lab = lab
        self._progress = progress
        admitted = map(source_ranges, lab.evidence.all("Service"))
        self.table = Table(regions=regions(lab.ends, lab.used, self.earlier.regions, admitted))
        self._ends = [*lab.ends, *map(self._outside_end, self.table.regions)]
        self.matrix = Matrix(self._ends)
        # The ends of each workload of the input, and of each region.
        self.groups: dict[Key, list[End]] = defaultdict(list)
        for end in self._ends:
            if end.key:
                self.groups[end.key].append(end)
        # The ends of the pods that Podwire added for cluster DNS.
        self._added_pods = [end for end in lab.ends if not end.name]
        self.frontends: dict[str, list[Frontend]] = defaultdict(list)
        node_addresses = list(lab.nodes.values())
        for service in lab.evidence.all("Service"):
            for frontend in frontends(
                service, lab.evidence, lab.by_address, node_addresses, lab.assigned_node_ports
            ):
                self.frontends[frontend.name].append(frontend)
                if names := {end.name for end in frontend.pods if end.name}:
                    self.table.members.setdefault(frontend.name, set()).update(names)
        self.table.names = {*self.frontends, *lab.workloads}
        # Why some ends cannot resolve names.
        self.without_dns: dict[End, str] = {}
        # Why some others lose a part of their queries.
        self.with_unreliable_dns: dict[End, str] = {}

    def _outside_end(self, region: Ranges) -> End:
        """Choose an address that represents a region, and give it to the outside."""
        # An address in the cluster's own ranges would be a confusing example.
        candidates = (region - self.lab.ranges) or region
        first, last = max(candidates.spans(), key=lambda span: span[1] - span[0])
        # The first address is usually that of a network.
        address = min(first + 1, last)
        self.lab.add_outside(address)
        return End("", [EndLocation(MACHINE, address)], (address,), region=region)

    async def run(self) -> None:
        """Send all probes, and fill the table."""
        # Real packets come first: they resolve neighbors, which each probe would have to repeat.
        self._progress("DNS lookups")
        self.without_dns = await failed_lookups(self.lab)
        await probe_matrix(self.lab, self.matrix, self._progress)
        self.with_unreliable_dns = await unreliable_lookups(self.lab, self.matrix)
        for end in self.with_unreliable_dns:
            self.without_dns.pop(end, None)
        source_groups = self.matrix.source_groups()
        self._put_direct_connections(source_groups)
        await self._probe_services(source_groups)

    # Direct connections

    def _put_direct_connections(self, source_groups: SourceGroups) -> None:
        """Merge the matrix's results for ends into the table's results for workloads."""
        for index, (target_key, targets) in enumerate(self.groups.items()):
            self._progress(f"connections to {index:,} of {len(self.groups):,} targets")
            for key, access in self._sources_of(targets, source_groups).items():
                self.table.put((key, target_key), access)

    def _sources_of(self, targets: Sequence[End], source_groups: SourceGroups) -> dict[Key, Access]:
        """Return the access of the workloads and regions that may reach the ends of one target."""
        by_key: dict[Key, Access] = {}
        for alike in source_groups.toward(targets):
            if alike[0].region and targets[0].region:
                continue
            access = self._merged_direct(alike[:1], targets)
            if not (access.for_some or access.unknown):
                continue
            for source in alike:
                key = source.key
                if not key or key in by_key:
                    continue
                sources = self.groups[key]
                by_key[key] = access if len(sources) == 1 else self._merged_direct(sources, targets)
        return by_key

    def _merged_direct(self, sources: Sequence[End], targets: Sequence[End]) -> Access:
        accesses: list[Access] = []
        for source in sources:
            for target in targets:
                accesses += self._direct(source, target)
        return _merged(accesses)

    def _direct(self, source: End, target: End) -> Iterator[Access]:
        """Yield the access on each route from one end to the address of another."""
        # A pod on the host network owns only its declared ports.
        ports = target.declared if target.is_host else ALL_PORTS | SCTP_PORTS
        doubt = doubt_between(source, target)
        for index, passage in enumerate(self.matrix.between(source, target)):
            opened = passage.open & ports
            access = Access(
                by_name=opened,
                for_all=opened,
                for_some=opened,
                unknown=(passage.unknown | (target.declared & SCTP_PORTS)) & ports,
                undefined=self._undefined(source, target, passage.by_block),
            )
            if doubt != NO_PAIR_DOUBT:
                sides = self.matrix.sides(source, target)[index]
                unknown = doubt.unknown(passage.open, sides.leaves, sides.enters) & ports
                unknown -= SCTP_PORTS
                access = access._replace(
                    unknown=access.unknown | unknown,
                    leaves=sides.leaves & unknown,
                    admitted=sides.admitted & unknown,
                )
            yield access

    def is_in_doubt(
        self, client: End, backends: Iterable[Backend], arrivals: Collection[bool]
    ) -> bool:
        """Return whether unenforced policies or a mesh may change what the probes have found.

        ``arrivals`` tell for each probe from the client to the backends whether it arrived.
        """
        for end, number in backends:
            doubt = doubt_between(client, end)
            if doubt == NO_PAIR_DOUBT:
                continue
            if end is not None and are_filtered(client, end):
                if any(access.unknown.has(number) for access in self._direct(client, end)):
                    return True
            elif any(doubt.may_reverse(number, has_arrived=arrived) for arrived in arrivals):
                return True
        return False

    def is_dns_in_doubt(self, client: End) -> bool:
        """Return whether it is unknown if a client can resolve the names of Services."""
        if not self.lab.has_doubts or not uses_cluster_dns(client):
            return False
        return self.is_in_doubt(client, self.lab.dns_backends, [client not in self.without_dns])

    def _undefined(self, source: End, target: End, by_block: Ranges) -> Ranges:
        """Return the ports whose result Kubernetes leaves to the network plugin.

        It defines neither how policies treat the host network, nor whether an ipBlock matches pods.
        """
        uses_host_network = source.is_host or target.is_host
        if uses_host_network and self.lab.has_policies:
            return ALL_PORTS
        if not uses_host_network and source.pod and target.pod:
            return by_block
        return NONE

    # Services

    async def _probe_services(self, source_groups: SourceGroups) -> None:
        """Probe each Service from its clients, and add the results to the table."""
        probes = self._service_probes(source_groups)
        flows: list[Flow] = []
        for probe in probes:
            flows += probe.flows
        paths = await self.lab.walk(flows, lambda text: self._progress(f"Services: {text}"))

        # The access to all ports of each Service or entrance, for the clients that are not blocked.
        by_service: dict[Key, dict[End, Access]] = defaultdict(dict)
        for probe in probes:
            taken: list[Path] = []
            for sent in probe.flows:
                taken += paths[sent]
            by_client = by_service[probe.frontend.key]
            for client, access in self._not_blocked(probe, taken):
                earlier = by_client.get(client)
                by_client[client] = access if earlier is None else earlier.plus(access)

        for service, by_client in by_service.items():
            for key in dict.fromkeys(client.key for client in by_client):
                accesses = [by_client.get(end, BLOCKED) for end in self.groups[key]]
                self.table.put((key, service), _merged(accesses))

    def _not_blocked(
        self, probe: _SharedProbe, paths: Sequence[Path]
    ) -> Iterator[tuple[End, Access]]:
        """Yield the clients of a probe that are not blocked, with their access."""
        for alike in probe.clients:
            for client in alike:
                access = self._through(probe.frontend, client, paths)
                if access == BLOCKED:
                    break  # So is its whole group.
                yield client, access

    def _service_probes(self, source_groups: SourceGroups) -> list[_SharedProbe]:
        """Plan one probe for each frontend and each kind of its clients."""
        probes = []
        for index, (name, of_service) in enumerate(self.frontends.items()):
            self._progress(f"clients of {index:,} of {len(self.frontends):,} Services")
            for frontend in of_service:
                by_kind: dict[Hashable, list[list[End]]] = defaultdict(list)
                admitted = source_ranges(frontend.service)
                for alike in self._grouped_clients(name, frontend, source_groups):
                    client = alike[0]
                    is_admitted = frontend.via == "load-balancer" and bool(client.region & admitted)
                    by_kind[frontend.kind_of(client, self.matrix), is_admitted].append(alike)
                for clients in by_kind.values():
                    probes.append(_SharedProbe(frontend, clients, _flows(frontend, clients[0][0])))
        return probes

    def _grouped_clients(
        self, name: str, frontend: Frontend, source_groups: SourceGroups
    ) -> list[list[End]]:
        """Return the ``clients_of`` a frontend, in groups that the policies treat alike."""
        if frontend.is_for_outside or not frontend.is_predictable:
            return [[client] for client in self.clients_of(name, frontend)]
        own_pods = set(self._added_pods)
        for key in self.table.members.get(name, ()):
            own_pods.update(self.groups.get(key, ()))
        clients = []
        for alike in source_groups.toward(frontend.pods, apart=own_pods):
            if alike[0].pod and alike[0] not in own_pods:
                clients.append(alike)
        return clients

    def clients_of(self, name: str, frontend: Frontend) -> list[End]:
        """Return the outside if a frontend is for it, or the workloads except the Service's own."""
        if frontend.is_for_outside:
            return [end for end in self._ends if end.region]
        excluded = self.table.members.get(name, ())
        return [end for end in self.lab.ends if end.name and end.name not in excluded]

    def _through(self, frontend: Frontend, client: End, paths: Sequence[Path]) -> Access:
        """Return a client's access to a frontend, given the paths of its shared probe."""
        port = Ranges.single(frontend.number)
        if SCTP_PORTS.has(frontend.number) or any(path.is_unknown for path in paths):
            # Without an endpoint, it is blocked whatever the policies are.
            return Access(unknown=port) if frontend.backends else BLOCKED
        if frontend.name == API_SERVER and self.lab.why_api_is_down:
            return BLOCKED
        if self._is_left_to_chance(frontend, client):
            # On another node, the client would have no endpoint.
            successes = [False, *frontend.open_backends(client, self.matrix)]
        elif client.is_stand_in and _is_local(frontend):
            # Each node that can run the real client has an endpoint.
            successes = frontend.open_backends(client, self.matrix)
        else:
            successes = [is_served(path) for path in paths]
        unknown = port if self.is_in_doubt(client, frontend.backends, successes) else NONE
        if not any(successes):
            return Access(unknown=unknown)
        access = Access(for_some=port)
        if all(successes):
            access = self._reached_by_all(client, port)
        if self._depends_on_plugin(frontend, client):
            access = access._replace(undefined=port)
        return access._replace(unknown=access.unknown | unknown)

    def _reached_by_all(self, client: End, port: Ranges) -> Access:
        """Return the access to a port whose address always works; DNS decides about its name."""
        by_name = NONE if client in self.without_dns else port
        unknown = port if self.is_dns_in_doubt(client) else NONE
        return Access(by_name=by_name, for_all=port, for_some=port, unknown=unknown)

    def _depends_on_plugin(self, frontend: Frontend, client: End) -> bool:
        """Return whether another network plugin may treat a client of a Service differently."""
        if frontend.is_for_outside and self.lab.has_policies:
            return True
        for end, number in frontend.backends:
            if end is None:
                # An ipBlock may see the Service's address or the endpoint's.
                if client.egress.has_blocks:
                    return True
                continue
            for passage in self.matrix.between(client, end):
                if self._undefined(client, end, passage.by_block).has(number):
                    return True
        return False

    def _is_left_to_chance(self, frontend: Frontend, client: End) -> bool:
        """Return whether a client reaches a Service only if the scheduler puts it near a pod."""
        if not _is_local(frontend):
            return False
        if any(end.is_stand_in for end in frontend.pods):
            return True
        if self.lab.has_placement and not client.is_stand_in:
            return False
        served_nodes = {self.lab.blueprint.api_node}
        for end in frontend.pods:
            served_nodes.update(location.node for location in end.locations)
        return not served_nodes.issuperset(self.lab.nodes)

    # Causes

    async def cause(self, closed: Connection) -> str:
        """Explain why a connection is not open, by one of its ports and outside regions."""
        source, target = self._key(closed.source, closed), self._key(closed.target, closed)
        for key in (source, target):
            if key and key not in self.groups and key not in self.frontends:
                return self.lab.why_absent(str(key))
        if isinstance(target, str) and not self.groups.get(target):
            return await self._why_not_served(source, target, closed.numbers.first, closed.via)
        return await self._why_not_direct(source, target, closed.numbers)

    def _key(self, name: str, closed: Connection) -> Key:
        """Return the table's key for one end of a connection; the outside is its first region."""
        if without_addresses(name) != OUTSIDE:
            return name
        for region in self.table.regions:
            if region & closed.addresses:
                return region
        return NONE

    async def _why_not_direct(self, source: Key, target: Key, ports: Ranges) -> str:
        targets = self.groups.get(target, [])
        number = _example_port(ports, targets)
        flows = []
        for source_end in self.groups[source]:
            for target_end in targets:
                for start, goal in routes(source_end, target_end):
                    flows.append(flow(start, format_ip(goal.address), number))
        if cause := await self.why_failed(flows, None):
            return cause
        if not flows:
            return f"{source} has only one running pod"
        return "its pods have changed"

    async def _why_not_served(self, source: Key, service: str, number: int, via: Via) -> str:
        frontend = self.frontend_at(
            service, number, is_for_outside=isinstance(source, Ranges), via=via
        )
        if frontend is None and isinstance(source, Ranges):
            return why_not_exposed(self.frontends[service], number, via)
        if frontend is None:
            return f"{service} does not have this port"
        if via == "load-balancer" and isinstance(source, Ranges):
            admitted = source_ranges(frontend.service)
            if admitted and not source & admitted:
                allowed = listed(address_spans(admitted))
                return f"the loadBalancerSourceRanges of {service} allow only {allowed}"
        flows = []
        for client in self.groups[source]:
            flows += _flows(frontend, client)
        if cause := await self.why_failed(flows, frontend):
            return cause
        for client in self.groups[source]:
            if client in self.without_dns:
                return self.without_dns[client]
        return f"the pods of {source} or of {service} have changed"

    def frontend_at(
        self, service: str, number: int, *, is_for_outside: bool = False, via: Via = ""
    ) -> Frontend | None:
        """Return the frontend of a Service that has a port, for pods or for the outside."""
        for frontend in self.frontends.get(service, ()):
            if (frontend.number, frontend.is_for_outside, frontend.via) == (
                number,
                is_for_outside,
                via,
            ):
                return frontend
        return None

    async def why_failed(self, flows: Sequence[Flow], frontend: Frontend | None) -> str:
        """Explain the first of some flows that fails; return "" if none does."""
        if frontend:
            if frontend.name == API_SERVER and self.lab.why_api_is_down:
                return self.lab.why_api_is_down
            if not frontend.backends and (cause := self._why_no_endpoints(frontend)):
                return cause
        has_succeeded = is_served if frontend else _has_arrived
        for paths in (await self.lab.walk(flows, lambda _: None)).values():
            for path in paths:
                if not has_succeeded(path):
                    return await self.lab.cause(path)
        return ""

    def _why_no_endpoints(self, frontend: Frontend) -> str:
        evidence, given = self.lab.input_evidence, frontend.service
        service = evidence.get("Service", name_of(given), namespace_of(given)) or given
        finding = why_no_endpoints(service, evidence, frontend.port)
        return self.lab.reworded(finding.cause) if finding else ""


def _is_local(frontend: Frontend) -> bool:
    """Return whether a frontend sends only to the endpoints on the client's node."""
    policy = frontend.service["spec"].get("internalTrafficPolicy")
    return policy == "Local" and not frontend.is_for_outside


def _example_port(ports: Ranges, targets: Sequence[End]) -> int:
    """Return one of the ports, preferably one that a target declares."""
    for target in targets:
        if declared := target.declared & ports:
            return declared.first
    return ports.first


def _merged(accesses: Sequence[Access]) -> Access:
    if not accesses:
        return BLOCKED
    return functools.reduce(Access.merged, accesses)


def _flows(frontend: Frontend, source: End) -> list[Flow]:
    """Return the connections that test a frontend; none for SCTP, which cannot be sent."""
    if SCTP_PORTS.has(frontend.number):
        return []
    return frontend.flows(source)


def _has_arrived(path: Path) -> bool:
    """Return whether a path reached its target, whose program may listen on more ports."""
    return path.works or f" {DropReason.NO_SOCKET} " in path.drop


def is_served(path: Path) -> bool:
    """Return whether a path reached a server; nothing listens on endpoints outside the cluster."""
    return path.works or (path.drop.startswith(f"{MACHINE} ") and _has_arrived(path))


def _result(probe: Probe, path: Path) -> Result:
    """Return where a probe ended, by the machine and the chain that dropped it."""
    if _has_arrived(path):
        return "arrived"
    machine, *words = path.drop.split(" ")
    if DropReason.NETFILTER_DROP not in words:
        return "lost"
    is_own = machine == probe.start.node and not probe.source.egress.chains.isdisjoint(words)
    return "egress" if is_own else "ingress"
