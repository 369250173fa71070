"""The frontends of a Service, and the clients that can share a probe."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.reach.core.ends import End, EndLocation
from podwire.apps.reach.core.matrix import Matrix
from podwire.apps.reach.core.ranges import Ranges, port_number
from podwire.apps.reach.core.services import Frontend, frontends
from podwire.diagnosis.core.model.attempt import Flow
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.emulator.net.addr import parse_ip
from tests.support.reach.ends import condition, pod, tcp

NODES = ("172.16.0.1", "172.16.0.2")
API = pod(parse_ip("10.0.0.1"))
SECOND = pod(parse_ip("10.0.0.2"))


def frontends_of(
    endpoints: dict[str, int],
    *ends: End,
    port: dict[str, Any] | None = None,
    annotations: dict[str, str] | None = None,
    **spec: Any,
) -> list[Frontend]:
    """Return the frontends of a Service whose ``endpoints`` are the port of each address."""
    port = {"port": 80, **(port or {})}
    service = {
        "metadata": {"name": "api", "namespace": "shop", "annotations": annotations},
        "spec": {"clusterIP": "10.96.0.5", "ports": [port], **spec},
    }
    metadata = {"namespace": "shop", "labels": {"kubernetes.io/service-name": "api"}}
    slices = [
        {"metadata": metadata, "ports": [port | {"port": n}], "endpoints": [{"addresses": [ip]}]}
        for ip, n in endpoints.items()
    ]
    by_address: dict[int, list[End]] = {}
    for end in ends:
        for location in end.locations:
            by_address.setdefault(location.address, []).append(end)
    return list(frontends(service, Evidence(objects={"EndpointSlice": slices}), by_address, NODES))


def outline(found: list[Frontend]) -> list[tuple[Any, ...]]:
    return [(each.number, each.addresses, each.is_for_outside, each.backends) for each in found]


def test_a_port_is_reached_at_the_cluster_ip_and_its_node_port_at_all_nodes() -> None:
    port = {"protocol": "UDP", "nodePort": 30080}
    found = frontends_of({"192.0.2.1": 8080, "10.0.0.1": 8080}, API, port=port)
    backends = (API, port_number("udp", 8080)), (None, port_number("udp", 8080))
    assert outline(found) == [
        (port_number("udp", 80), ("10.96.0.5",), False, backends),
        (port_number("udp", 30080), NODES, True, backends),
    ]
    assert (found[0].name, found[0].pods) == ("shop/service/api", [API])


def test_a_headless_service_is_reached_at_its_pods_on_their_own_ports() -> None:
    found = frontends_of({"10.0.0.1": 81, "10.0.0.2": 79}, API, SECOND, clusterIP="None")
    assert outline(found) == [
        (79, ("10.0.0.2",), False, ((SECOND, 79),)),
        (81, ("10.0.0.1",), False, ((API, 81),)),
    ]


def test_a_service_without_endpoints_keeps_its_port_and_an_external_name_has_none() -> None:
    assert outline(frontends_of({})) == [(80, ("10.96.0.5",), False, ())]
    assert outline(frontends_of({}, clusterIP="None")) == [(80, (), False, ())]
    assert frontends_of({}, clusterIP="") == []


def test_of_the_pods_on_a_node_the_backend_is_the_one_that_declares_the_port() -> None:
    hosts = [pod(parse_ip(NODES[0]), declares=(n,), hostNetwork=True) for n in (1, 2, 2)]
    assert frontends_of({NODES[0]: 2}, *hosts)[0].backends == ((hosts[1], 2),)
    assert frontends_of({NODES[0]: 3}, *hosts)[0].backends == ((None, 3),)


LOCAL: list[dict[str, Any]] = [
    {"internalTrafficPolicy": "Local"},
    {"trafficDistribution": "PreferClose"},
    {"annotations": {"a": "b", "service.kubernetes.io/topology-mode": "Auto"}},
]
GLOBAL: list[dict[str, Any]] = [{}, {"internalTrafficPolicy": "Cluster", "annotations": {"a": "b"}}]


@pytest.mark.parametrize("settings", [*LOCAL, *GLOBAL])
def test_a_service_that_prefers_near_endpoints_is_probed_from_each_node(
    settings: dict[str, Any],
) -> None:
    client = pod(1)
    client.locations = [EndLocation("b", 1), EndLocation("a", 2), EndLocation("b", 3)]
    starts = [("a", "0.0.0.2"), ("b", "0.0.0.1")] if settings in LOCAL else [("b", "0.0.0.1")]
    assert frontends_of({}, **settings)[0].flows(client) == [
        Flow(node, source, "10.96.0.5", 80, "tcp", full_size=False) for node, source in starts
    ]


def sharing(frontend: Frontend, clients: list[End]) -> list[list[int]]:
    """Group the clients by their probe; the egress of the first is limited to port 80."""
    matrix = Matrix([*clients, *frontend.pods])
    for probe in list(matrix.egress_probes()):
        is_denied = probe.source is clients[0] and probe.ports != tcp(80)
        matrix.add(probe, "egress" if is_denied else "arrived", is_egress=True)
    for probe in list(matrix.ingress_probes()):
        matrix.add(probe, "arrived", is_egress=False)
    kinds: dict[object, list[int]] = {}
    for client in clients:
        kinds.setdefault(frontend.kind_of(client, matrix), []).append(client.addresses[0])
    return list(kinds.values())


def test_clients_share_a_probe_if_they_reach_the_same_backends() -> None:
    limited = pod(1, egress=(condition(Ranges.span(0, 2**32 - 1), tcp(80)),))
    clients = [limited, pod(2), pod(3, node="b")]
    assert sharing(frontends_of({"10.0.0.1": 80}, API)[0], clients) == [[1, 2, 3]]
    assert sharing(frontends_of({"10.0.0.1": 81}, API)[0], clients) == [[1], [2, 3]]


def test_no_probe_is_shared_if_the_matrix_cannot_predict_the_result() -> None:
    host = pod(parse_ip(NODES[0]), declares=(80,), hostNetwork=True)
    for [frontend] in (
        frontends_of({"10.0.0.1": 80}, API, internalTrafficPolicy="Local"),
        frontends_of({"10.0.0.1": 80, "192.0.2.1": 80}, API),
        frontends_of({"10.0.0.1": 80, NODES[0]: 80}, API, host),
    ):
        assert sharing(frontend, [pod(1), pod(2), pod(3)]) == [[1], [2], [3]]


def test_the_pods_on_the_network_of_one_node_share_a_probe() -> None:
    clients = [pod(n, node=node, hostNetwork=True) for n, node in enumerate("aab", 1)]
    assert sharing(frontends_of({"10.0.0.1": 80}, API)[0], clients) == [[1, 2], [3]]
