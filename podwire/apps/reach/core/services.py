"""The ports at which Services can be reached, and the clients that can share one probe."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.apps.reach.core.entrances import Entrance, Via, own_addresses
from podwire.apps.reach.core.ranges import port_number, port_of
from podwire.diagnosis.core.model.attempt import Flow
from podwire.diagnosis.core.views.objects import endpoints_of, ports_of, protocol_of
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.net.addr import format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence

    from podwire.apps.reach.core.ends import End, EndLocation
    from podwire.apps.reach.core.matrix import Matrix
    from podwire.diagnosis.core.model.evidence import Evidence, Object


API_SERVER: Final = "default/service/kubernetes"


class Backend(NamedTuple):
    """The pods behind a Service with the number of their port; None is any other endpoint."""

    end: End | None
    number: int


class Frontend(NamedTuple):
    """One port of a Service at its ClusterIP, at its pods if it is headless, or for the outside."""

    service: Object
    # The entry in the Service's ``ports``, and the number that a report shows.
    port: Object
    number: int
    addresses: tuple[str, ...]
    is_for_outside: bool
    backends: tuple[Backend, ...]
    # A node port that the input does not declare.  A real cluster assigns another one, so only the
    # probes use it, and ``number`` is the Service's port.
    assigned: int | None = None
    via: Via = ""

    @property
    def name(self) -> str:
        """The Service's name in a report."""
        return service_name(namespace_of(self.service), name_of(self.service))

    @property
    def key(self) -> str | Entrance:
        """The target by which a ``Table`` knows this frontend."""
        return Entrance(self.name, self.via) if self.via else self.name

    @property
    def pods(self) -> list[End]:
        """The ends among its backends."""
        return [end for end, _ in self.backends if end]

    @property
    def is_predictable(self) -> bool:
        """Whether the matrix can tell which clients get the same result; else each is probed."""
        if _prefers_nodes(self.service):
            return False
        return all(end is not None and not end.is_host for end, _ in self.backends)

    def flows(self, source: End) -> list[Flow]:
        """Return the connections that test whether a client can reach this frontend."""
        starts = source.locations[:1]
        if _prefers_nodes(self.service):
            first_on_node: dict[str, EndLocation] = {}
            for location in source.locations:
                first_on_node.setdefault(location.node, location)
            starts = sorted(first_on_node.values())
        flows = []
        for start in starts:
            for address in self.addresses:
                flows.append(flow(start, address, self.assigned or self.number))
        return flows

    def kind_of(self, source: End, matrix: Matrix) -> Hashable:
        """Return a value that is equal for the clients that can share their probes."""
        if source.is_host:
            return source.locations[0].node
        if not self.is_predictable:
            return source
        return tuple(self.open_backends(source, matrix))

    def open_backends(self, source: End, matrix: Matrix) -> list[bool]:
        """Return for each route to one of the ``pods`` whether the policies allow a client."""
        results = []
        for end, number in self.backends:
            if end:
                for passage in matrix.between(source, end):
                    results.append(passage.open.has(number))
        return results


def may_admit(backends: Sequence[Backend]) -> bool:
    """Return whether a policy that is not enforced may allow what a backend's rules drop."""
    return any(end and end.doubt.ingress.may_allow.has(number) for end, number in backends)


def _prefers_nodes(service: Object) -> bool:
    """Return whether the endpoints that a client gets can depend on its node."""
    for annotation in dig(service, "metadata", "annotations") or ():
        if "topology" in annotation:
            return True
    spec = service["spec"]
    is_local = spec.get("internalTrafficPolicy", "Cluster") != "Cluster"
    return is_local or spec.get("trafficDistribution") is not None


def service_name(namespace: str, name: str) -> str:
    """Return a name such as ``shop/service/api``."""
    return f"{namespace}/service/{name}"


def flow(start: EndLocation, address: str, number: int) -> Flow:
    """Return a connection that ends after the handshake."""
    protocol, port = port_of(number)
    assert protocol != "sctp"
    return Flow(start.node, format_ip(start.address), address, port, protocol, full_size=False)


def frontends(
    service: Object,
    evidence: Evidence,
    ends: Mapping[int, Sequence[End]],
    nodes: Sequence[str],
    assigned: Collection[int] = (),
) -> Iterator[Frontend]:
    """Yield the frontends of a Service.

    ``ends`` are by address, ``nodes`` are addresses, and ``assigned`` are the node ports that the
    input does not declare.
    """
    cluster_ip = service["spec"].get("clusterIP")
    if not cluster_ip:
        return
    for port in ports_of(service):
        address_of = _backends(service, port, evidence, ends)
        if is_headless(service) and address_of:
            yield from _headless_frontends(service, port, address_of)
            continue
        frontend = Frontend(
            service,
            port,
            number=port_number(protocol_of(port), port["port"]),
            addresses=() if is_headless(service) else (cluster_ip,),
            is_for_outside=False,
            backends=tuple(address_of),
        )
        yield frontend
        for via, addresses in own_addresses(service).items():
            if addresses and not is_headless(service):
                yield frontend._replace(addresses=addresses, is_for_outside=True, via=via)
        if node_port := port.get("nodePort"):
            number = port_number(protocol_of(port), node_port)
            at_nodes = frontend._replace(addresses=tuple(nodes), is_for_outside=True)
            if node_port in assigned:
                yield at_nodes._replace(assigned=number, via="node-port")
            else:
                yield at_nodes._replace(number=number)


def _backends(
    service: Object, port: Object, evidence: Evidence, ends: Mapping[int, Sequence[End]]
) -> dict[Backend, str]:
    """Return the backends of a Service's port, each with the address of one of its endpoints."""
    address_of = {}
    for endpoint in sorted(endpoints_of(service, port, evidence)):
        number = port_number(protocol_of(port), endpoint.port)
        end = _owner(number, ends.get(parse_ip(endpoint.ip), ()))
        address_of[Backend(end, number)] = endpoint.ip
    return address_of


def _owner(number: int, ends_at_address: Sequence[End]) -> End | None:
    """Return the end that has a port; the pods on a node's network share its address."""
    for end in ends_at_address:
        if not end.is_host or end.declared.has(number):
            return end
    return None


def _headless_frontends(
    service: Object, port: Object, address_of: Mapping[Backend, str]
) -> Iterator[Frontend]:
    """Yield a frontend for each number that a port has at the pods, which clients dial directly."""
    by_number: dict[int, list[Backend]] = {}
    for backend in address_of:
        by_number.setdefault(backend.number, []).append(backend)
    for number in sorted(by_number):
        backends = tuple(by_number[number])
        addresses = tuple(address_of[backend] for backend in backends)
        yield Frontend(service, port, number, addresses, is_for_outside=False, backends=backends)
