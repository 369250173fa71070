"""Probes every pair of workloads, every Service and the outside, and fills a ``Table``."""

from __future__ import annotations

import functools
from collections import defaultdict
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.reach.core.ends import End, EndLocation, regions, routes
from podwire.emulator.reach.core.matrix import Matrix
from podwire.emulator.reach.core.ranges import ALL_PORTS, NONE, SCTP_PORTS, Ranges
from podwire.emulator.reach.core.services import API_SERVER, flow, frontends
from podwire.emulator.reach.core.table import BLOCKED, Access, Table
from podwire.emulator.reach.lookups import failed_lookups
from podwire.emulator.reach.outside import MACHINE

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Sequence

    from podwire.emulator.diagnosis.core.attempt import Flow
    from podwire.emulator.diagnosis.core.walked_paths import Path
    from podwire.emulator.reach.core.matrix import Probe, Result
    from podwire.emulator.reach.core.report import Connection
    from podwire.emulator.reach.core.services import Frontend
    from podwire.emulator.reach.core.table import Key
    from podwire.emulator.reach.lab import Lab, Progress


class Survey:
    """The probes of one state of the cluster; ``run`` sends them."""

    def __init__(self, lab: Lab, progress: Progress, other_regions: Sequence[Ranges] = ()) -> None:
        """The regions of the outside will refine ``other_regions``."""
        self.lab, self._progress = lab, progress
        self.table = Table(regions=regions(lab.ends, lab.used, other_regions))
        self._ends = [*lab.ends, *map(self._outside_end, self.table.regions)]
        self.matrix = Matrix(self._ends)
        # The ends of each workload of the input, and of each region.
        self.groups: dict[Key, list[End]] = defaultdict(list)
        for end in self._ends:
            if end.key:
                self.groups[end.key].append(end)
        self.frontends: dict[str, list[Frontend]] = defaultdict(list)
        for service in lab.evidence.all("Service"):
            for each in frontends(service, lab.evidence, lab.by_address, [*lab.nodes.values()]):
                self.frontends[each.name].append(each)
        self.table.names = {*self.frontends, *lab.workloads}
        # Why some ends cannot resolve names.
        self.without_dns: dict[End, str] = {}

    def _outside_end(self, region: Ranges) -> End:
        # An address in the cluster's own ranges would be a confusing example.
        spans = (region - self.lab.ranges or region).spans()
        first, last = max(spans, key=lambda each: each[1] - each[0])
        address = min(first + 1, last)
        self.lab.add_outside(address)
        return End("", [EndLocation(MACHINE, address)], (address,), region=region)

    async def run(self) -> None:
        """Fill the table."""
        await self._send([*self.matrix.egress_probes()], is_egress=True)
        await self._send([*self.matrix.ingress_probes()], is_egress=False)
        for index, (source, sources) in enumerate(self.groups.items()):
            self._progress(f"connections of {index:,} of {len(self.groups):,} sources")
            for target, targets in self.groups.items():
                if isinstance(source, str) or isinstance(target, str):
                    found = [a for s in sources for t in targets for a in self._direct(s, t)]
                    self.table.put((source, target), _merged(found))
        self._progress("DNS lookups")
        self.without_dns = await failed_lookups(self.lab)
        await self._probe_services()

    async def _send(self, probes: Sequence[Probe], *, is_egress: bool) -> None:
        flows = [flow(each.start, format_ip(each.goal.address), each.number) for each in probes]
        direction = "egress" if is_egress else "ingress"
        paths = await self.lab.walk(flows, lambda text: self._progress(f"{direction}: {text}"))
        for probe, each in zip(probes, flows, strict=True):
            self.matrix.add(probe, _result(probe, paths[each][0]), is_egress=is_egress)

    def _direct(self, source: End, target: End) -> Iterable[Access]:
        # A pod on the host network owns only its declared ports.
        ports = target.declared if target.is_host else ALL_PORTS | SCTP_PORTS
        for each in self.matrix.between(source, target):
            unknown = each.unknown | target.declared & SCTP_PORTS
            if source.is_unknown or target.is_unknown:
                unknown |= ALL_PORTS
            opened, undefined = each.open & ports, self._undefined(source, target, each.by_block)
            yield Access(opened, opened, opened, unknown & ports, undefined)

    def _undefined(self, source: End, target: End, by_block: Ranges) -> Ranges:
        """Return the ports whose result Kubernetes leaves to the network plugin."""
        if source.is_host or target.is_host:
            return ALL_PORTS if self.lab.has_policies else NONE
        return by_block if source.pod and target.pod else NONE

    async def _probe_services(self) -> None:
        shared: dict[tuple[int, Hashable], tuple[Frontend, list[End]]] = {}
        for index, (name, own) in enumerate(self.frontends.items()):
            self._progress(f"clients of {index:,} of {len(self.frontends):,} Services")
            for each in own:
                for source in self.clients_of(name, each):
                    key = id(each), each.kind_of(source, self.matrix)
                    shared.setdefault(key, (each, []))[1].append(source)
        flows = {key: _flows(each, sources[0]) for key, (each, sources) in shared.items()}
        everything = (each for own in flows.values() for each in own)
        paths = await self.lab.walk(everything, lambda text: self._progress(f"Services: {text}"))
        found: dict[str, dict[End, Access]] = defaultdict(dict)
        for key, (frontend, sources) in shared.items():
            taken, by_end = [p for each in flows[key] for p in paths[each]], found[frontend.name]
            for source in sources:
                if (access := self._through(frontend, source, taken)) != BLOCKED:
                    by_end[source] = by_end[source].plus(access) if source in by_end else access
        for name, by_end in found.items():
            for client in dict.fromkeys(each.key for each in by_end):
                accesses = [by_end.get(each, BLOCKED) for each in self.groups[client]]
                self.table.put((client, name), _merged(accesses))

    def clients_of(self, name: str, frontend: Frontend) -> list[End]:
        """Return the outside for a NodePort, or else the workloads except the Service's own."""
        if frontend.is_node_port:
            return [each for each in self._ends if each.region]
        own = {"", *(end.name for each in self.frontends[name] for end in each.pods)}
        return [each for each in self.lab.ends if each.name not in own]

    def _through(self, frontend: Frontend, source: End, paths: Sequence[Path]) -> Access:
        port = Ranges.span(frontend.number, frontend.number)
        is_unknown = source.is_unknown or any(each.is_unknown for each in frontend.pods)
        if is_unknown or port & SCTP_PORTS or any(each.is_unknown for each in paths):
            return Access(unknown=port) if frontend.backends else BLOCKED
        works = [is_served(each) for each in paths]
        if self._is_left_to_chance(frontend):
            passages = (
                (p, n) for e, n in frontend.backends if e for p in self.matrix.between(source, e)
            )
            works = [False, *(each.open.has(number) for each, number in passages)]
        if not any(works) or (frontend.name == API_SERVER and self.lab.why_api_is_down):
            return BLOCKED
        for_all = port if all(works) else NONE
        is_undefined = frontend.is_node_port and self.lab.has_policies
        for end, number in frontend.backends:
            if end is None:
                # An ipBlock may see the Service's address or the endpoint's.
                is_undefined |= any(each.is_block for each in source.egress.conditions)
                continue
            for each in self.matrix.between(source, end):
                is_undefined |= self._undefined(source, end, each.by_block).has(number)
        unknown = for_all if self.lab.is_dns_unknown and source.pod else NONE
        by_name = NONE if source in self.without_dns else for_all
        return Access(by_name, for_all, port, unknown, port if is_undefined else NONE)

    def _is_left_to_chance(self, frontend: Frontend) -> bool:
        """Return whether a client reaches a Service only if the scheduler puts it near a pod."""
        if (
            frontend.service["spec"].get("internalTrafficPolicy") != "Local"
            or frontend.is_node_port
        ):
            return False
        served = {
            self.lab.blueprint.api_node,
            *(p.node for end in frontend.pods for p in end.locations),
        }
        return not self.lab.has_placement and not served.issuperset(self.lab.nodes)

    async def cause(self, closed: Connection) -> str:
        """Explain why a connection is not open, by one of its ports and outside regions."""
        region = next((each for each in self.table.regions if each & closed.addresses), NONE)
        names, ports = (closed.source, closed.target), closed.numbers
        source, target = (each if "/" in each.partition(" ")[0] else region for each in names)
        if missing := next((e for e in (source, target) if not self._has_ends(e)), None):
            return self.lab.why_absent(str(missing))
        sources, targets = self.groups[source], self.groups.get(target, [])
        number = next((e.declared & ports for e in targets if e.declared & ports), ports).first
        pairs = (pair for s in sources for t in targets for pair in routes(s, t))
        flows = [flow(start, format_ip(goal.address), number) for start, goal in pairs]
        frontend = None
        if isinstance(target, str) and not targets:
            frontend = next((e for e in self.frontends[target] if e.number == number), None)
            if frontend is None:
                return f"{target} does not have this port"
            flows = [each for end in sources for each in _flows(frontend, end)]
        if cause := await self.why_failed(flows, frontend):
            return cause
        if frontend is None:
            return "its pods have changed" if flows else f"{source} has only one running pod"
        causes = (self.without_dns[each] for each in sources if each in self.without_dns)
        return next(causes, f"the pods of {source} or of {target} have changed")

    async def why_failed(self, flows: Sequence[Flow], frontend: Frontend | None) -> str:
        """Explain the first of some flows that fails; return "" if none does."""
        evidence = self.lab.evidence
        if frontend and frontend.name == API_SERVER and self.lab.why_api_is_down:
            return self.lab.why_api_is_down
        if frontend and (found := why_no_endpoints(frontend.service, evidence, frontend.port)):
            return self.lab.reworded(found.cause)
        for paths in (await self.lab.walk(flows, lambda _: None)).values():
            for path in paths:
                if not (is_served(path) if frontend else _has_arrived(path)):
                    return await self.lab.cause(path)
        return ""

    def _has_ends(self, key: Key) -> bool:
        return key in self.groups or key in self.frontends


def _merged(accesses: Sequence[Access]) -> Access:
    return functools.reduce(Access.merged, accesses) if accesses else BLOCKED


def _flows(frontend: Frontend, source: End) -> list[Flow]:
    return [] if SCTP_PORTS.has(frontend.number) else frontend.flows(source)


def _has_arrived(path: Path) -> bool:
    """Return whether a path reached its target, whose program may listen on more ports."""
    return path.works or f" {DropReason.NO_SOCKET} " in path.drop


def is_served(path: Path) -> bool:
    """Return whether a path reached a server; nothing listens on endpoints outside the cluster."""
    return path.works or (path.drop.startswith(f"{MACHINE} ") and _has_arrived(path))


def _result(probe: Probe, path: Path) -> Result:
    if _has_arrived(path):
        return "arrived"
    machine, *words = path.drop.split(" ")
    if DropReason.NETFILTER_DROP not in words:
        return "lost"
    is_own = machine == probe.start.node and not probe.source.egress.chains.isdisjoint(words)
    return "egress" if is_own else "ingress"
