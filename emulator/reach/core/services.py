"""The ports at which Services can be reached, and the clients that can share one probe."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.emulator.diagnosis.core.attempt import Flow
from podwire.emulator.diagnosis.core.objects import endpoints_of, ports_of, protocol_of
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.reach.core.ranges import port_number, port_of

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.reach.core.ends import End, EndLocation
    from podwire.emulator.reach.core.matrix import Matrix


API_SERVER: Final = "default/service/kubernetes"


class Frontend(NamedTuple):
    """One port of a Service at its ClusterIP, at its pods if it is headless, or at all nodes."""

    service: Object
    port: Object
    number: int
    addresses: tuple[str, ...]
    is_node_port: bool
    # The ends behind it with the numbers of their ports; None stands for any other endpoint.
    backends: tuple[tuple[End | None, int], ...]

    @property
    def name(self) -> str:
        """The Service's name in a report."""
        return service_name(namespace_of(self.service), name_of(self.service))

    @property
    def pods(self) -> list[End]:
        """The ends behind it."""
        return [end for end, _ in self.backends if end]

    def flows(self, source: End) -> list[Flow]:
        """Return the connections that test it for an end."""
        places = {each.node: each for each in reversed(source.locations)}.values()
        starts = sorted(places) if _prefers_nodes(self.service) else source.locations[:1]
        return [flow(start, each, self.number) for start in starts for each in self.addresses]

    def kind_of(self, source: End, matrix: Matrix) -> Hashable:
        """Return a value that is equal for the sources that get the same result."""
        if source.is_host:
            return source.locations[0].node
        if _prefers_nodes(self.service) or not all(e and not e.is_host for e, _ in self.backends):
            return source
        passages = ((p, n) for end, n in self.backends if end for p in matrix.between(source, end))
        return tuple(each.open.has(number) for each, number in passages)


_LOCAL_FIELDS: Final = {"internalTrafficPolicy": "Cluster", "trafficDistribution": None}


def _prefers_nodes(service: Object) -> bool:
    """Return whether the endpoints that a client gets can depend on its node."""
    has_hints = any("topology" in each for each in dig(service, "metadata", "annotations") or ())
    return has_hints or any(service["spec"].get(k, v) != v for k, v in _LOCAL_FIELDS.items())


def service_name(namespace: str, name: str) -> str:
    """Return a name such as ``shop/service/api``."""
    return f"{namespace}/service/{name}"


def flow(start: EndLocation, address: str, number: int) -> Flow:
    """Return a connection that ends after the handshake."""
    protocol, port = port_of(number)
    assert protocol != "sctp"
    return Flow(start.node, format_ip(start.address), address, port, protocol, full_size=False)


def frontends(
    service: Object, evidence: Evidence, ends: Mapping[int, Sequence[End]], nodes: Sequence[str]
) -> Iterator[Frontend]:
    """Yield the frontends of a Service; ``ends`` are by address, ``nodes`` are addresses."""
    for port in ports_of(service) if service["spec"].get("clusterIP") else ():
        protocol, endpoints = protocol_of(port), sorted(endpoints_of(service, port, evidence))
        backends = {}
        for each in endpoints:
            number, own = port_number(protocol, each.port), ends.get(parse_ip(each.ip), ())
            # The pods on a node's network share its address.
            end = next((e for e in own if not e.is_host or e.declared.has(number)), None)
            backends[end, number] = each.ip
        if is_headless(service) and backends:
            for number in sorted({number for _, number in backends}):
                chosen = {key: ip for key, ip in backends.items() if key[1] == number}
                yield Frontend(service, port, number, (*chosen.values(),), False, (*chosen,))
            continue
        addresses = () if is_headless(service) else (service["spec"]["clusterIP"],)
        yield Frontend(
            service, port, port_number(protocol, port["port"]), addresses, False, (*backends,)
        )
        if node_port := port.get("nodePort"):
            yield Frontend(
                service, port, port_number(protocol, node_port), (*nodes,), True, (*backends,)
            )
