"""Where the API server's connections lead.  Nothing is dialed here."""

from __future__ import annotations

import pytest

from podwire.agents.apiserver.proxy.routes import Endpoint, kubelet_address
from podwire.agents.apiserver.upstream.egress_routes import (
    Route,
    cluster_route,
    parse_connect,
    url_route,
)
from podwire.emulator.kube.apimachinery.status import StatusError
from tests.support.apiserver.routed_objects import RoutedObjects

KUBELETS = {"node-0": ("127.9.1.1", 10250), "node-1": ("127.9.1.2", 10251)}


def through(node: str, ip: str, port: int) -> Route:
    return Route(KUBELETS[node], Endpoint(node, ip, port))


@pytest.mark.parametrize(
    ("host", "port", "route"),
    [
        ("172.17.4.201", 10250, Route(KUBELETS["node-0"])),
        ("node-1", 10251, Route(KUBELETS["node-1"])),
        ("172.17.4.202", 10250, through("node-1", "172.17.4.202", 10250)),
        ("10.2.0.5", 10250, through("node-0", "10.2.0.5", 10250)),
        ("fd00:2:0::5", 80, through("node-0", "fd00:2:0::5", 80)),
        ("10.3.0.7", 443, through("node-0", "10.2.0.5", 8443)),
        ("metrics.test", 443, Route(("metrics.test", 443))),
    ],
)
def test_cluster_traffic(host: str, port: int, route: Route) -> None:
    assert cluster_route(RoutedObjects(), host, port) == route


@pytest.mark.parametrize(
    ("host", "port", "reason"),
    [
        ("10.3.0.8", 443, 'no endpoints available for service "idle"'),
        ("10.3.0.7", 444, 'no service port "444" found for service "shop"'),
        ("10.2.0.6", 80, "no node, pod or Service has the address 10.2.0.6"),
        ("192.0.2.9", 8080, "no node, pod or Service has the address 192.0.2.9"),
        ("127.9.1.1", 10250, "no node, pod or Service has the address 127.9.1.1"),
    ],
)
def test_other_cluster_traffic_never_reaches_the_host(host: str, port: int, reason: str) -> None:
    objects = RoutedObjects()
    objects.add_pod("claims-loopback", "node-1", "127.9.1.1")
    with pytest.raises(StatusError, match=reason):
        cluster_route(objects, host, port)


@pytest.mark.parametrize(
    ("host", "route"),
    [
        ("10.2.0.5", through("node-0", "10.2.0.5", 10250)),
        ("172.17.4.201", through("node-0", "172.17.4.201", 10250)),
        ("10.3.0.7", through("node-1", "10.3.0.7", 10250)),
        ("hooks.test", Route(("hooks.test", 10250))),
        ("127.9.0.101", Route(("127.9.0.101", 10250))),
        ("localhost", Route(("localhost", 10250))),
    ],
)
def test_webhooks_with_a_url(host: str, route: Route) -> None:
    objects = RoutedObjects()
    objects.add_pod("claims-loopback", "node-1", "127.9.0.101")
    objects.add_node("localhost", "172.17.4.203", ("127.9.1.3", 10250), is_ready=False)
    assert url_route(objects, host, 10250) == route


def test_a_cluster_ip_is_not_dialed_on_the_host_when_no_node_is_ready() -> None:
    objects = RoutedObjects()
    objects.add_node("node-1", "172.17.4.202", KUBELETS["node-1"], is_ready=False)
    with pytest.raises(StatusError, match="no node is ready"):
        url_route(objects, "10.3.0.7", 443)


def test_a_reused_address_leads_to_its_present_owner() -> None:
    objects = RoutedObjects()
    objects.add_pod("a", "node-0", "10.2.1.5", phase="Succeeded")
    assert cluster_route(objects, "10.2.1.5", 80) == through("node-1", "10.2.1.5", 80)
    objects.add_pod("b", "node-1", "10.2.1.6", phase="Failed")
    assert url_route(objects, "10.2.1.6", 80) == through("node-1", "10.2.1.6", 80)
    objects.add_node("node-0", "172.17.4.202", KUBELETS["node-0"], is_ready=False)
    assert cluster_route(objects, "172.17.4.202", 10251) == Route(KUBELETS["node-1"])


def test_an_api_server_on_a_node_connects_from_there_except_to_kubelets() -> None:
    objects = RoutedObjects()
    objects.put_api_server_at("172.17.4.202")
    assert cluster_route(objects, "10.2.0.5", 80) == through("node-1", "10.2.0.5", 80)
    assert cluster_route(objects, "10.3.0.7", 80) == through("node-1", "10.2.0.5", 8080)
    assert cluster_route(objects, "172.17.4.201", 80) == through("node-1", "172.17.4.201", 80)
    assert cluster_route(objects, "172.17.4.201", 10250) == Route(KUBELETS["node-0"])


def test_the_kubelet_of_a_node_that_is_not_podwires() -> None:
    objects = RoutedObjects()
    addresses = [{"type": "Hostname", "address": "x"}, {"type": "InternalIP", "address": "::1"}]
    objects.add("nodes", "foreign", status={"addresses": addresses})
    objects.add("nodes", "empty")
    assert kubelet_address(objects, "foreign") == ("::1", 10250)
    for name, reason in (("empty", "no preferred addresses"), ("gone", "not found")):
        with pytest.raises(StatusError, match=reason):
            kubelet_address(objects, name)


def test_request_lines() -> None:
    assert parse_connect("CONNECT 10.2.0.5:80 HTTP/1.1") == ("10.2.0.5", 80)
    assert parse_connect("CONNECT [fd00::5]:443 HTTP/1.1") == ("fd00::5", 443)
    for line in ("", "GET a:80 HTTP/1.1", "CONNECT :80 HTTP/1.1", "CONNECT a:0 HTTP/1.1"):
        with pytest.raises(StatusError, match="expected CONNECT HOST:PORT"):
            parse_connect(line)
