"""``diagnose`` follows all flows of a small cluster, and a fair sample of those of a large one."""

from __future__ import annotations

from collections import Counter
from itertools import product

import pytest

from podwire.diagnosis.core.flows import flow_plan
from podwire.diagnosis.core.flows.flow_plan import planned_flows
from podwire.diagnosis.core.model.attempt import Flow
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.topology import Segment
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import listener, node_ip

A, B = "10.244.0.5", "10.244.1.5"
N0, N1 = node_ip("node-0"), node_ip("node-1")
LAPTOP = node_ip("laptop")
VIP = "10.96.0.20"
NODE_PORT = [{"port": 80, "nodePort": 30080}]


def pod(number, node, *listeners, **fields):
    """Return a pod on ``node-N`` and its namespace."""
    ip = f"10.244.{node}.{number}"
    obj = build.pod(f"p{node}-{number}", node=f"node-{node}", ip=ip, **fields)
    return obj, build.pod_namespace(obj, listeners=[*listeners])


CLIENT, SERVER = pod(5, 0), pod(5, 1, listener(80))


def served(name="web", *, by=(SERVER,), ports=None, slice_fields=None, **fields):
    """Return a Service and its EndpointSlice."""
    ports = ports or [{"port": 80}]
    endpoints = [build.endpoint(obj) for obj, _ in by]
    namespace = fields.get("namespace", "default")
    return [
        build.service(name, ports=ports, **fields),
        build.endpoint_slice(
            name, endpoints, ports=ports, namespace=namespace, **slice_fields or {}
        ),
    ]


def plan(pods=(CLIENT, SERVER), objects=(), *, nodes=2, states=None, laptop=False, **fields):
    """Return the flows of a cluster; ``states`` has further fields of nodes, by number."""
    machines = []
    for number in range(nodes):
        name = f"node-{number}"
        namespaces = [state for obj, state in pods if obj["spec"]["nodeName"] == name]
        machines.append(build.node(name, pods=namespaces, **(states or {}).get(number, {})))
    if laptop:
        names = [machine["name"] for machine in machines]
        fields["topology"] = build.topology(*names, build.machine("laptop", "client"))
        machines.append("laptop")
    all_objects = [*(obj for obj, _ in pods), *objects]
    return planned_flows(build.cluster(*machines, objects=all_objects, **fields))


def ends(flows, address=None):
    """Return the source, destination and port of the flows, or of those to one address."""
    return [(f.source, f.address, f.port) for f in flows if address in (None, f.address)]


def test_in_a_small_cluster_everything_connects_to_everything_with_dns_first():
    dns_ports = [{"port": 53, "protocol": "UDP"}, {"port": 53, "protocol": "TCP"}]
    dns = served("kube-dns", namespace="kube-system", ip="10.96.0.10", ports=dns_ports)
    assert plan(objects=served() + dns) == [
        Flow("node-0", A, "10.96.0.10", 53, "udp"),
        Flow("node-1", B, "10.96.0.10", 53, "udp"),
        Flow("node-0", A, VIP, 80, "tcp"),
        Flow("node-1", B, VIP, 80, "tcp"),
        Flow("node-0", A, B, 80, "tcp"),
        Flow("node-1", B, B, 80, "tcp"),
        Flow("node-1", B, A, 0, "icmp"),
        Flow("node-0", N0, VIP, 80, "tcp"),
        Flow("node-1", N1, VIP, 80, "tcp"),
        Flow("node-0", N0, B, 80, "tcp"),
        Flow("node-1", N1, B, 80, "tcp"),
    ]


def test_a_node_without_pods_itself_connects_to_the_pods_of_the_others():
    assert ends(plan([CLIENT])) == [(N1, A, 0)]


def test_only_the_four_lowest_tcp_ports_that_accept_connections_are_targets():
    listeners = [listener(port) for port in (90, 80, 70, 60, 50)]
    listeners += [listener(53, "udp"), listener(22, address="127.0.0.1")]
    flows = plan([pod(5, 0, *listeners)], nodes=1)
    assert [flow.port for flow in flows if flow.source == A] == [50, 60, 70, 80]


def test_the_kubelet_pings_an_unready_pod_that_has_no_open_port():
    assert plan([pod(5, 0, ready=False)], nodes=1) == [Flow("node-0", N0, A, 0, "icmp")]
    assert plan([pod(5, 0)], nodes=1) == []
    assert {flow.port for flow in plan([pod(5, 0, listener(80), ready=False)], nodes=1)} == {80}


def test_terminating_pods_and_machines_that_are_not_running_take_no_part():
    terminating = pod(6, 0, listener(80), metadata={"deletionTimestamp": "now"})
    starting = build.machine("node-1", state="starting")
    topology = build.topology("node-0", starting, "node-2")
    without_namespace = pod(7, 0)[0]
    flows = plan(
        [pod(5, 0, listener(80)), SERVER, terminating], [without_namespace], topology=topology
    )
    assert ends(flows) == [(A, A, 80), (N0, A, 80)]


def test_machines_without_an_address_of_the_ip_version_take_no_part():
    assert plan(version=6) == []


@pytest.mark.parametrize(
    "objects",
    [
        served(ip=""),
        served(ip="None"),
        served(ip="fd00::20"),
        served(by=()),
        served(ports=[{"port": 80, "protocol": "SCTP"}]),
    ],
)
def test_a_service_that_kube_proxy_cannot_serve_is_skipped(objects):
    later = served("later", ip="10.96.0.21")
    assert plan(objects=objects + later) == plan(objects=later)


def test_a_skipped_port_does_not_hide_the_next_one():
    ports = [{"port": 9, "protocol": "SCTP"}, {"port": 80}]
    assert plan(objects=served(ports=ports)) == plan(objects=served())


def applied(version, **fields):
    return {"proxy": {"version": version}, **fields}


@pytest.mark.parametrize(
    ("slowest", "is_followed"),
    [
        (applied(10), True),
        (applied(9), False),
        (applied(0), True),
        (applied(9, daemon_faults=[build.daemon_fault("kube-proxy")]), True),
        (applied(9, sessions=[build.session("a"), build.session("b", up=False)]), True),
    ],
)
@pytest.mark.parametrize("newest", ["service", "slice"])
def test_a_service_is_followed_once_every_working_kube_proxy_has_it(slowest, is_followed, newest):
    revision = {"metadata": {"resourceVersion": "10"}}
    objects = served(**revision) if newest == "service" else served(slice_fields=revision)
    flows = plan(objects=objects, states={0: applied(20), 1: slowest})
    assert bool(ends(flows, VIP)) == is_followed


@pytest.mark.parametrize(("policy", "nodes"), [("Cluster", [N0, N1]), ("Local", [N1])])
def test_clients_outside_and_nodes_use_external_addresses_and_node_ports(policy, nodes):
    objects = served(
        ports=NODE_PORT, externalIPs=["192.0.2.1", "fd00::1"], externalTrafficPolicy=policy
    )
    external = [("192.0.2.1", 80), *((node, 30080) for node in nodes)]
    expected = {(source, *target) for source, target in product((LAPTOP, N0, N1), external)}
    flows = ends(plan(objects=objects, laptop=True))
    assert {flow for flow in flows if flow[1] not in (A, B, VIP)} == expected
    assert [flow for flow in flows if flow[0] == LAPTOP] == [(LAPTOP, *to) for to in external]


@pytest.mark.parametrize(
    ("fields", "has_pings"),
    [
        ({"states": {0: {"sessions": [build.session("node-1")]}}}, False),
        ({"states": {0: {"sessions": [build.session("node-1", up=False)]}}}, True),
    ],
)
def test_machines_ping_the_nodes_if_a_session_is_down(fields, has_pings):
    expected = set(product((N0, N1, LAPTOP), (N0, N1), [0])) if has_pings else set()
    assert set(ends(plan([], laptop=True, **fields))) == expected


def test_the_nodes_of_a_routed_cluster_ping_each_other():
    segments = [Segment(name, (Prefix.parse_any("172.18.0.0/24"),)) for name in ("nodes", "other")]
    flows = plan([], topology=build.topology("node-0", "node-1", segments=(*segments,)))
    assert set(ends(flows)) == set(product((N0, N1), (N0, N1), [0]))


def test_an_ingress_controller_connects_to_the_endpoints_of_its_backends():
    arguments = {"containers": [{"name": "main", "args": ["/nginx-ingress-controller"]}]}
    backend = {"service": {"name": "web", "port": {"number": 8080}}}
    ingress = build.api_object("Ingress", "shop", spec={"defaultBackend": backend})
    objects = [*served(ports=[{"port": 8080}]), ingress]
    other_version = build.endpoint(SERVER[0]) | {"addresses": ["fd00::5"]}
    objects[1]["endpoints"].append(other_version)
    flows = plan([pod(5, 0, spec=arguments), pod(6, 0), SERVER], objects)
    assert [flow for flow in flows if flow.port == 8080 and flow.address != VIP] == [
        Flow("node-0", A, B, 8080, "tcp")
    ]


# Sampling


@pytest.mark.parametrize(
    ("idle", "ports", "limit", "count"),
    [(4, 2, 10, 10), (4, 2, 9, 5), (4, 2, 1, 5), (4, 2, 99, 10), (1, 4, 8, 8), (1, 4, 7, 4)],
)
def test_a_sample_has_whole_rounds_in_which_each_client_and_port_takes_part(
    monkeypatch, idle, ports, limit, count
):
    monkeypatch.setattr(flow_plan, "MAX_COMBINATIONS", limit)
    server = pod(5, 0, *(listener(80 + number) for number in range(ports)))
    pods = [server, *(pod(10 + number, 0) for number in range(idle))]
    flows = [flow for flow in plan(pods, nodes=1) if flow.source != N0]
    assert len(flows) == count
    assert len({flow.source for flow in flows}) == len(pods)
    assert len({flow.port for flow in flows}) == ports


def test_in_a_sample_each_pair_of_nodes_and_each_kubelet_keeps_its_flows(monkeypatch):
    monkeypatch.setattr(flow_plan, "MAX_COMBINATIONS", 1)
    pods = [pod(5, node, listener(80), listener(81)) for node in range(3)]
    flows = set(ends(plan(pods, nodes=3)))
    for near, far in product(range(3), repeat=2):
        target = f"10.244.{far}.5"
        if near == far:
            kubelet = node_ip(f"node-{near}")
            assert {(kubelet, target, 80), (kubelet, target, 81)} <= flows
        else:
            assert (f"10.244.{near}.5", target, 80) in flows


def to_services(monkeypatch, limit, states=None):
    """Return the pods' flows to two Services with two endpoints each; six nodes have one pod."""
    monkeypatch.setattr(flow_plan, "MAX_COMBINATIONS", limit)
    pods = [pod(5, node) for node in range(6)]
    objects = served(by=pods[:2]) + served("other", by=pods[:2], ip="10.96.0.21")
    flows = plan(pods, objects, nodes=6, states=states)
    return [flow for flow in flows if flow.port == 80 and flow.source.startswith("10.")]


@pytest.mark.parametrize(
    ("limit", "nodes", "full_size"),
    [
        (3, "0" + "1", False),
        (4, "0" + "1", True),
        (11, "03" + "14", True),
        (12, "024" + "135", True),
        (99, "012345" + "123450", True),
    ],
)
def test_services_get_evenly_spaced_clients_within_the_limit_on_paths(
    monkeypatch, limit, nodes, full_size
):
    flows = to_services(monkeypatch, limit)
    assert "".join(flow.node[-1] for flow in flows) == nodes
    assert {flow.full_size for flow in flows} == {full_size}


def test_up_to_three_changed_nodes_connect_to_every_service(monkeypatch):
    deviation = build.mismatch("sysctl", "net.ipv4.tcp_syncookies")
    states = {
        2: {"mismatches": [deviation]},
        3: {"root": {"deviations": [deviation]}},
        4: {"root": {"has_user_rules": True}},
        5: {"root": {"has_user_rules": True}},
    }
    flows = to_services(monkeypatch, 1, states)
    counts = {"node-0": 1, "node-1": 1, "node-2": 2, "node-3": 2, "node-4": 2}
    assert Counter(flow.node for flow in flows) == counts
    assert not any(flow.full_size for flow in flows)
