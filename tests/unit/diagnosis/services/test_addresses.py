"""What is behind an address and a port, and the explanations of wrong ones."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.controllers.shared.core.backends import MANAGED_BY
from podwire.diagnosis.core.services import addresses
from podwire.diagnosis.core.services.addresses import Frontend
from podwire.diagnosis.core.services.wrong_ports import wrong_node_port, wrong_service_port
from podwire.emulator.net.addr import parse_ip
from tests.support.diagnosis.evidence import Fields, listener, machine, service
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_0_IP,
    NODE_1_IP,
    OUTSIDE_CLIENT,
    POD_CLIENT,
    balanced_at,
    cluster_with,
    finding,
    flat,
    kind_of,
    patch_command,
    port,
    probe,
    routed,
    slice_of,
    web_pod,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

USE_A_NODE_PORT = (
    "Use the nodePort of a NodePort or LoadBalancer Service; see: kubectl get services -A"
)


def test_a_range_may_be_empty_padded_or_have_host_bits() -> None:
    assert addresses.is_within("10.244.3.4", " 10.244.0.1/16 ")
    assert not addresses.is_within("10.245.0.0", "10.244.0.0/16")
    assert not addresses.is_within("10.244.0.1", "")


@pytest.mark.parametrize(
    ("kind", "is_outside"), [("client", True), ("router", True), ("machine", False)]
)
def test_clients_and_routers_are_outside_the_cluster_and_are_no_nodes(
    kind: str, is_outside: bool
) -> None:
    evidence = cluster_with(topology=flat(machine("laptop", kind)))
    assert addresses.is_outside(OUTSIDE_CLIENT, evidence) is is_outside
    assert addresses.node_at(OUTSIDE_CLIENT.ip, evidence) == ("" if is_outside else "laptop")
    assert addresses.is_outside(POD_CLIENT._replace(node="unknown"), evidence) is False


def test_a_node_has_the_addresses_of_its_root_namespace_and_in_racks_its_loopback() -> None:
    evidence = cluster_with(web_pod())
    owners = [addresses.node_at(ip, evidence) for ip in (NODE_1_IP, "10.244.1.1", "10.0.0.1")]
    assert owners == ["node-1", "", ""]
    dual_homed = machine("node-1", loopback=parse_ip("10.0.0.1"))
    assert addresses.node_at("10.0.0.1", cluster_with(topology=routed(dual_homed))) == "node-1"
    assert addresses.node_at("10.0.0.2", cluster_with(topology=routed(dual_homed))) == ""
    assert addresses.node_at("10.0.0.1", cluster_with(topology=flat(dual_homed))) == ""


def test_a_frontend_is_a_port_at_a_services_address_or_a_node_port_at_a_node() -> None:
    dns, http = port(53, protocol="UDP", nodePort=30053), port(80, 8080, nodePort=30080)
    web = service(
        "web",
        ports=[dns, http],
        clusterIPs=[CLUSTER_IP, "fd00::20"],
        externalIPs=["192.0.2.2"],
        status=balanced_at("192.0.2.1"),
    )
    evidence = cluster_with(web, web_pod())

    def frontend(ip: str, number: int, protocol: str = "tcp") -> Frontend | None:
        return addresses.frontend_of(probe(ip, number, protocol=protocol), evidence)

    assert addresses.services_at(CLUSTER_IP, evidence) == [web]
    assert frontend(CLUSTER_IP, 80) == frontend("fd00::20", 80) == Frontend(web, http, "cluster")
    assert frontend(CLUSTER_IP, 53, "udp") == Frontend(web, dns, "cluster")
    assert frontend("192.0.2.1", 80) == frontend("192.0.2.2", 80) == Frontend(web, http, "external")
    assert frontend(NODE_0_IP, 30080) == Frontend(web, http, "node")
    for ip, number in [
        (CLUSTER_IP, 53),
        (CLUSTER_IP, 30080),
        (NODE_0_IP, 80),
        (NODE_0_IP, 30053),
        ("10.244.1.1", 30080),
    ]:
        assert frontend(ip, number) is None


@pytest.mark.parametrize(
    ("ip", "contents"),
    [("10.244.1.1", "pods (10.244.0.0/16)"), (CLUSTER_IP, "ClusterIPs (10.96.0.0/16)")],
)
def test_the_clusters_ranges_are_not_routed_outside(ip: str, contents: str) -> None:
    evidence = cluster_with()
    assert addresses.not_routed(OUTSIDE_CLIENT, ip, evidence) == finding(
        "outside-cluster",
        f"Address/{ip}",
        f"laptop is outside the cluster, where {contents} are not routed",
        "Use a Service of type NodePort or LoadBalancer",
    )
    assert addresses.not_routed(POD_CLIENT, ip, evidence) is None
    assert addresses.not_routed(OUTSIDE_CLIENT, NODE_0_IP, evidence) is None


def test_an_unused_address_is_explained_by_its_range() -> None:
    evidence = cluster_with(web_pod(), service("web"))
    for ip, noun, cidr in [
        ("10.96.0.9", "Service", "10.96.0.0/16"),
        ("10.244.1.9", "pod", "10.244.0.0/16"),
    ]:
        assert addresses.unused_address(ip, evidence) == finding(
            "unused-address",
            f"Address/{ip}",
            f"No {noun} has the address {ip}, which is in the {noun} range ({cidr})",
            f"Use the name of a Service; a {noun}'s address changes when it is recreated",
        )
    assert addresses.unused_address("1.2.3.4", evidence) == finding(
        "no-internet",
        "Address/1.2.3.4",
        "1.2.3.4 is an Internet address, and the cluster has no Internet access",
        "Run the server in the cluster",
    )
    for ip in (CLUSTER_IP, "10.244.1.1", NODE_0_IP, "192.168.0.1"):
        assert addresses.unused_address(ip, evidence) is None


@pytest.mark.parametrize(
    ("ip", "predicate"),
    [
        ("10.244.1.9", "belongs to no pod"),
        ("192.168.0.1", "belongs to no pod or machine"),
        (CLUSTER_IP, "is a ClusterIP, and kube-proxy does not forward from one Service to another"),
    ],
)
def test_a_manual_endpoint_must_be_a_pod_or_a_machine(ip: str, predicate: str) -> None:
    listed = slice_of(web_pod(ip=ip))
    evidence, manual = cluster_with(web_pod(), service("db"), listed), service("web", selector=None)
    assert addresses.invalid_endpoint(manual, ip, evidence) == finding(
        "endpoint-address",
        "Service/web",
        f"EndpointSlice web-1 gives Service web the endpoint {ip}, which {predicate}",
        "Correct the address, or give the Service a selector; "
        "see: kubectl get endpointslice web-1 -o yaml",
    )
    assert addresses.invalid_endpoint(manual, "10.244.1.1", evidence) is None
    assert kind_of(addresses.invalid_endpoint(service("web"), ip, evidence)) == "endpoint-address"
    listed["metadata"]["labels"][MANAGED_BY] = "endpointslice-controller.k8s.io"
    assert addresses.invalid_endpoint(service("web"), ip, cluster_with(listed)) is None


def test_a_wrong_port_of_a_service_lists_its_numbers_and_suggests_those_of_the_protocol() -> None:
    ports = [port(80, 8080, nodePort=30080), port(443, nodePort=0), {"port": 53, "protocol": "UDP"}]
    web = service("web", ports=ports)
    listed = "80/TCP (targetPort 8080, nodePort 30080), 443/TCP and 53/UDP"
    assert wrong_service_port(web, probe(CLUSTER_IP, 8080), cluster_with()) == finding(
        "service-port",
        "Service/web",
        f"Service web has no port 8080/TCP; its ports: {listed}",
        "Use web:80 or web:443",
    )
    assert wrong_service_port(
        web, probe(CLUSTER_IP, 0, protocol="icmp"), cluster_with()
    ) == finding(
        "service-ping",
        "Service/web",
        f"Service web does not reply to pings; its ports: {listed}",
        "Use web:80 or web:443 or web:53",
    )
    assert wrong_service_port(service("web", ports=[]), probe(), cluster_with()) == finding(
        "service-port",
        "Service/web",
        "Service web has no port 80/TCP; its ports: none",
        "Give it a port",
    )


@pytest.mark.parametrize("protocols", [(), ("tcp",), ("tcp", "udp"), ("udp",)])
def test_the_protocol_of_a_service_is_changed_only_if_a_server_agrees_with_the_client_alone(
    protocols: tuple[str, ...],
) -> None:
    sockets = {"web-2": [listener(80, protocol) for protocol in protocols]}
    evidence = cluster_with(web_pod(1), web_pod(2), listening=sockets)
    command = patch_command("service/web", "/spec/ports/0/protocol", "UDP")
    remedy = f"Set the port's protocol to UDP: {command}" if protocols == ("udp",) else "Use TCP"
    assert wrong_service_port(service("web"), probe(protocol="udp"), evidence) == finding(
        "service-protocol", "Service/web", "Service web has port 80 for TCP only, not UDP", remedy
    )


def at_node_0(number: int, *objects: Fields, protocol: str = "tcp") -> Finding | None:
    exchange = probe(NODE_0_IP, number, protocol=protocol)
    return wrong_node_port(exchange, "node-0", cluster_with(*objects))


def test_a_host_port_is_open_only_on_the_nodes_of_its_running_pods() -> None:
    def host(number: int, **fields: Any) -> Fields:
        ports = [{"containerPort": 1, "hostPort": 1}, {"containerPort": 80, "hostPort": 8080}]
        return web_pod(number, ports=ports, **fields)

    finished = host(2, node="node-0", status={"phase": "Failed"})
    assert at_node_0(8080, finished, host(3, node=""), host(1), host(4, node="node-2")) == finding(
        "host-port",
        "Pod/web-1",
        "Host port 8080 is open only on node-1 and node-2, where pod web-1 runs, and not on node-0",
        "Connect to node-1:8080, or use a NodePort Service, which all nodes serve",
    )
    assert at_node_0(8080, host(1), host(2, node="node-0")) is None
    assert at_node_0(8080, host(1), protocol="udp") is None
    assert at_node_0(80, host(1)) is None


def exposed(name: str, node_port: int, **fields: Any) -> Fields:
    return service(name, type="NodePort", ports=[port(80, 8080, nodePort=node_port)], **fields)


@pytest.mark.parametrize("number", [80, 8080])
def test_a_port_or_target_port_used_at_a_node_leads_to_the_node_port(number: int) -> None:
    internal = service("internal", target_port=8080)
    assert at_node_0(number, internal, exposed("web", 30080)) == finding(
        "node-port",
        "Service/web",
        f"No Service has the nodePort {number}; web (NodePort) has 80/TCP (targetPort 8080, "
        "nodePort 30080) and internal (ClusterIP) has 80/TCP (targetPort 8080)",
        "Use node-0:30080",
    )
    result = at_node_0(number, internal)
    assert result is not None
    assert (result.subject.name, result.remedy) == ("internal", USE_A_NODE_PORT)
    assert at_node_0(number, internal, protocol="udp") is None


def test_a_node_port_of_the_other_protocol_is_named() -> None:
    result = at_node_0(30080, exposed("web", 30080), protocol="udp")
    assert result is not None
    assert result.cause == "Service web has port 30080 for TCP only, not UDP"


def test_an_unused_node_port_lists_the_nearest_ones_of_the_default_namespace_first() -> None:
    services = [
        exposed("other", 30101, namespace="shop"),
        service("internal"),
        exposed("far", 30090),
        exposed("near", 30105),
        exposed("manual", 30099, selector=None),
    ]
    has = "(NodePort) has 80/TCP (targetPort 8080, nodePort"
    assert at_node_0(30100, *services) == finding(
        "node-port",
        f"Address/{NODE_0_IP}",
        f"No Service has the nodePort 30100; near {has} 30105), far {has} 30090), internal "
        f"(ClusterIP) has 80/TCP and shop/other {has} 30101)",
        USE_A_NODE_PORT,
    )
    assert at_node_0(30000) == finding(
        "node-port", f"Address/{NODE_0_IP}", "No Service has the nodePort 30000", USE_A_NODE_PORT
    )
    assert at_node_0(29999, *services) is None
