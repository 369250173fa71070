"""Scenarios for kube-proxy.  Each public coroutine function is one."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.client.resource import NODES, PODS
from tests.generated.kubelet.services.testbed import HOSTS, NAMESPACE, OTHER_PORT, PORT, until_true
from tests.generated.kubelet.services.traffic import http_get

if TYPE_CHECKING:
    from tests.generated.kubelet.services.observer import Observer
    from tests.generated.kubelet.services.testbed import Testbed

UNREADY: Final = {"ready": False, "serving": False, "terminating": False}
DRAINING: Final = {"ready": False, "serving": True, "terminating": True}
STOPPED: Final = {"ready": False, "serving": False, "terminating": True}
# No controller serves this class, so the scenarios assign the addresses.
BALANCER: Final = {"type": "LoadBalancer", "loadBalancerClass": "example.com/manual"}


async def endpoint_conditions(bed: Testbed, see: Observer) -> None:
    ready = {"ready": True}
    service = await bed.add_service("conditions")
    for label, near, far in (
        ("ready and without conditions", ready, {}),
        ("unready and ready", UNREADY, ready),
        ("draining and ready", DRAINING, ready),
        ("draining and stopped", DRAINING, STOPPED),
        ("serving but unready, and stopped", {"ready": False, "serving": True}, STOPPED),
    ):
        await service.set_endpoints(
            bed.endpoint("near", conditions=near), bed.endpoint("far", conditions=far)
        )
        await bed.propagate()
        await see.servers(label, service.address)


async def no_endpoints(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("empty", type="NodePort", externalIPs=["192.0.2.1"])
    await bed.propagate()
    await see.connection("ClusterIP", service.address, "far")
    await see.connection("external IP", ("192.0.2.1", 80), "far")
    await see.connection("node port", service.node_port("node-0"), "node-1")


async def terminating_pod(bed: Testbed, see: Observer) -> None:
    await bed.add_pod("leaving", 1, terminationGracePeriodSeconds=3600)
    selector = {"pod": "leaving"}
    service = await bed.add_service("draining", selector=selector)
    headless = await bed.add_service("draining-headless", selector=selector, clusterIP="None")
    published = await bed.add_service(
        "draining-published", selector=selector, clusterIP="None", publishNotReadyAddresses=True
    )
    await service.wait_for_endpoint(ready=True)
    await bed.api.delete(PODS, NAMESPACE, "leaving")
    for each in (service, headless, published):
        await each.wait_for_endpoint(terminating=True)
    await bed.propagate()
    await see.connection("the only endpoint", service.address)
    await see.records(headless.name, "A")
    await see.records(published.name, "A")


async def tcp_connection_outlives_changes(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("lasting", "far")
    await bed.propagate()
    flow = see.open(service.address, "TCP")
    await see.flow("at first", flow)
    await service.set_endpoints("near")
    await bed.propagate()
    await see.flow("endpoint replaced", flow)
    await see.connection("new connection", service.address)
    await service.set_endpoints()
    await bed.propagate()
    await see.flow("no endpoints", flow)
    await service.delete()
    await bed.propagate()
    await see.flow("Service deleted", flow)


async def udp_target_port(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service(
        "udp-port", protocol="UDP", type="NodePort", selector={"pod": "near"}
    )
    inside = see.open(service.address, "UDP", "far")
    outside = see.open(service.node_port("node-0"), "UDP", "node-1")
    for port in (9999, PORT, OTHER_PORT):
        await service.patch(spec={"ports": [{**service.spec["ports"][0], "targetPort": port}]})
        await service.wait_for_endpoint(port, ready=True)
        await bed.propagate()
        await see.flow(f"targetPort {port}, ClusterIP", inside)
        await see.flow(f"targetPort {port}, node port", outside)


async def udp_endpoint_changes(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("udp-endpoints", protocol="UDP", externalIPs=["192.0.2.2"])
    flows = {
        "ClusterIP": see.open(service.address, "UDP"),
        "external IP": see.open(("192.0.2.2", 80), "UDP"),
    }
    for label, endpoints in (
        ("no endpoints yet", []),
        ("first endpoint", ["far"]),
        ("it drains", ["near", bed.endpoint("far", conditions=DRAINING)]),
        ("it has stopped", ["near", bed.endpoint("far", conditions=STOPPED)]),
        ("no endpoints left", []),
    ):
        await service.set_endpoints(*endpoints)
        await bed.propagate()
        for name, flow in flows.items():
            await see.flow(f"{label}, {name}", flow)


async def udp_service_changes(bed: Testbed, see: Observer) -> None:
    flow = see.open((bed.pods["node-0"].ip, 30053), "UDP", "node-1")
    await see.flow("before the Service exists", flow)
    ports = [{"name": "main", "protocol": "UDP", "port": 80, "nodePort": 30053}]
    service = await bed.add_service("udp-late", "far", protocol="UDP", type="NodePort", ports=ports)
    await bed.propagate()
    await see.flow("Service created", flow)
    await service.patch(spec={"externalTrafficPolicy": "Local"})
    await service.set_endpoints("near", "far")
    await bed.propagate()
    await see.flow("policy changed to Local", flow)
    await service.delete()
    await bed.propagate()
    await see.flow("Service deleted", flow)


async def source_addresses(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("sources", "near", type="NodePort", externalIPs=["192.0.2.3"])
    await bed.propagate()
    for client in ("client", "far", "near"):
        await see.connection(f"ClusterIP from {client}", service.address, client)
    await see.connection("external IP", ("192.0.2.3", 80))
    for client in ("client", "node-1"):
        await see.connection(f"node port from {client}", service.node_port("node-0"), client)
    _, port = service.node_port("node-0")
    await see.connection("node port on localhost", ("127.0.0.1", port), "node-0")


async def host_network_endpoint(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("on-host", selector={"pod": "node-0"})
    await service.wait_for_endpoint(ready=True)
    await bed.propagate()
    for client in ("client", *HOSTS):
        await see.connection(f"from {client}", service.address, client)


async def internal_policy_local(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("internal", type="NodePort", internalTrafficPolicy="Local")
    for label, endpoints in (
        ("both ready", ["near", "far"]),
        ("the local one drains", [bed.endpoint("near", conditions=DRAINING), "far"]),
        ("only a remote one", ["far"]),
        ("none", []),
    ):
        await service.set_endpoints(*endpoints)
        await bed.propagate()
        await see.servers(f"{label}, ClusterIP", service.address)
        await see.servers(f"{label}, node port", service.node_port("node-0"), "node-1")


async def external_policy_local(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("external", type="NodePort", externalTrafficPolicy="Local")
    address = service.node_port("node-0")
    for label, endpoints in (
        ("the local one drains", [bed.endpoint("near", conditions=DRAINING), "far"]),
        ("only a remote one", ["far"]),
    ):
        await service.set_endpoints(*endpoints)
        await bed.propagate()
        await see.connection(f"{label}, from outside", address, "node-1")
        await see.connection(f"{label}, from a pod", address)
        await see.servers(f"{label}, from the node", address, "node-0")


async def health_check_node_port(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("checked", externalTrafficPolicy="Local", **BALANCER)
    address = bed.pods["node-0"].ip, service.spec["healthCheckNodePort"]
    for label, endpoints in (
        ("two local endpoints", ["near", "client", "far"]),
        ("the local one drains", [bed.endpoint("near", conditions=DRAINING), "far"]),
    ):
        await service.set_endpoints(*endpoints)
        await bed.propagate()
        await see.http(label, address)
    await service.patch(spec={"externalTrafficPolicy": "Cluster"})
    await bed.propagate()
    await see.http("policy changed to Cluster", address)


async def proxy_health(bed: Testbed, see: Observer) -> None:
    host = bed.pods["node-1"]
    address = host.ip, 10256

    async def has_status(status: str) -> bool:
        return (await http_get(host.network, address, "/healthz")).split()[1] == status

    await bed.propagate()
    taint = {"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}
    for label, taints, status in (("tainted", [taint], "503"), ("untainted", [], "200")):
        await bed.api.patch(NODES, "", host.node, {"spec": {"taints": taints}})
        await until_true(has_status, status)
        for path in ("/healthz", "/livez", "/"):
            await see.http(f"{label}, {path}", address, path)


async def load_balancer_source_ranges(bed: Testbed, see: Observer) -> None:
    ranges = [f"{bed.pods['client'].ip}/32"]
    service = await bed.add_service("ranges", "far", loadBalancerSourceRanges=ranges, **BALANCER)
    await service.patch("status", status={"loadBalancer": {"ingress": [{"ip": "192.0.2.4"}]}})
    await bed.propagate()
    await see.connection("allowed client", ("192.0.2.4", 80))
    await see.connection("other client", ("192.0.2.4", 80), "near")
    await see.connection("other client, node port", service.node_port("node-0"), "near")


async def session_affinity(bed: Testbed, see: Observer) -> None:
    service = await bed.add_service("sticky", type="NodePort", sessionAffinity="ClientIP")
    for label, endpoints in (
        ("one endpoint", ["near"]),
        ("another added", ["near", "far"]),
        ("the first removed", ["far"]),
        ("the first is back", ["near", "far"]),
    ):
        await service.set_endpoints(*endpoints)
        await bed.propagate()
        await see.servers(label, service.address)
    await see.servers("node port", service.node_port("node-0"))
    await service.patch(spec={"sessionAffinity": "None"})
    await bed.propagate()
    await see.servers("affinity removed", service.address)


async def session_affinity_timeout(bed: Testbed, see: Observer) -> None:
    config = {"clientIP": {"timeoutSeconds": 1}}
    service = await bed.add_service(
        "expiring", "near", "far", sessionAffinity="ClientIP", sessionAffinityConfig=config
    )
    await bed.propagate()
    found = set()

    async def has_moved() -> bool:
        await asyncio.sleep(1)  # Each connection renews the affinity.
        found.add((await see.open(service.address, "TCP").request()).text)
        return len(found) > 1

    await until_true(has_moved)
    see.note("with pauses", " ".join(sorted(found)))


async def topology_hints(bed: Testbed, see: Observer) -> None:
    own_zone, other_zone = ({"forZones": [{"name": name}]} for name in ("zone-0", "zone-1"))
    own_node, other_node = ({"forNodes": [{"name": name}]} for name in bed.cluster.nodes)
    service = await bed.add_service("hinted")
    for label, near, far in (
        ("far is for this zone", other_zone, own_zone),
        ("far has no hint", own_zone, None),
        ("none is for this zone", other_zone, other_zone),
        ("near is for this zone, far for this node", own_zone | other_node, other_zone | own_node),
    ):
        await service.set_endpoints(
            bed.endpoint("near", hints=near), bed.endpoint("far", hints=far)
        )
        await bed.propagate()
        await see.servers(label, service.address)


async def ports_and_slices(bed: Testbed, see: Observer) -> None:
    ports = [{"port": 80, "targetPort": "other"}]
    named = await bed.add_service("named-port", selector={"pod": "far"}, ports=ports)
    await named.wait_for_endpoint(OTHER_PORT, ready=True)
    split = await bed.add_service("split", "near")
    await split.add_slice("split-number", "near", ports=[{"name": "main", "port": OTHER_PORT}])
    await split.add_slice("split-name", "far", ports=[{"name": "wrong", "port": PORT}])
    udp = {"name": "main", "port": PORT, "protocol": "UDP"}
    await split.add_slice("split-protocol", "client", ports=[udp])
    addresses = [bed.pods["far"].ip, bed.pods["near"].ip]
    double = await bed.add_service("double", {"addresses": addresses})
    await bed.propagate()
    await see.connection("named targetPort", named.address)
    await see.servers("slices with another port number, name and protocol", split.address)
    await see.servers("an endpoint with two addresses", double.address)


async def node_port_is_released(bed: Testbed, see: Observer) -> None:
    ports = [{"name": "main", "port": 80, "nodePort": 30080}]
    service = await bed.add_service("released", "near", type="NodePort", ports=ports)
    address = service.node_port("node-0")
    for label, proxy in (("assigned to another proxy", "other"), ("assigned to kube-proxy", None)):
        await service.patch(
            metadata={"labels": {"service.kubernetes.io/service-proxy-name": proxy}}
        )
        await bed.propagate()
        await see.connection(label, address, "node-1")
    await service.patch(spec={"type": "ClusterIP"})
    await bed.propagate()
    await see.connection("type changed to ClusterIP", address, "node-1")
