"""Checks that the fields of the files in ``every_field.py`` have their effects in a cluster."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import datetime
import os
import re
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest
from aiohttp import web

from podwire.cluster.client.status import fetch_status
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.workloads.tls_files import self_signed, tls_context

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire import Cluster

    Check = Callable[[Cluster], Awaitable[None]]

DEADLINE_S = 90
MASTER, EDGE, BASTION = "10.50.0.11", "10.50.0.12", "10.50.2.14"
# By the file that they are for: a network's name, "all" networks, "second", "routed" and so on.
CHECKS: dict[str, list[tuple[Check, tuple[str, ...]]]] = {}


def check(file: str, *fields: str) -> Callable[[Check], Check]:
    def register(function: Check) -> Check:
        CHECKS.setdefault(file, []).append((function, fields))
        return function

    return register


async def sh(cluster: Cluster, where: str, script: str) -> str:
    done = await cluster.exec(where, "sh", "-c", script)
    return done.stdout + done.stderr


async def expect(cluster: Cluster, where: str, script: str, pattern: str) -> re.Match[str]:
    """Repeat a command until its output matches."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + DEADLINE_S
    while not (found := re.search(pattern, output := await sh(cluster, where, script))):
        if loop.time() >= deadline:
            causes = [finding.cause for finding in await cluster.diagnose()]
            raise AssertionError(f"{where}: {script}: no {pattern!r} in:\n{output}\n{causes}")
        await asyncio.sleep(0.3)
    return found


async def is_missing(cluster: Cluster, name: str, namespace: str = "default") -> bool:
    try:
        await cluster.get(name, namespace=namespace)
    except ApiError as error:
        return error.is_not_found
    return False


async def pod_ip(cluster: Cluster, name: str) -> str:
    return (await cluster.get(f"pod/{name}"))["status"]["podIP"]


def manifest(kind: str, name: str, version: str = "v1", **fields: Any) -> dict[str, Any]:
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


async def start_pods(cluster: Cluster, here: str, there: str) -> None:
    """Start the pod ``web`` with a host port on one node, and ``probe`` on another."""
    server = {
        "name": "c",
        "image": "nginx:1.25",
        "ports": [{"containerPort": 80, "hostPort": 8088}],
    }
    client = {"name": "c", "image": "nicolaka/netshoot", "command": ["sleep", "86400"]}
    for name, node, container in (("web", here, server), ("probe", there, client)):
        await cluster.apply(
            manifest("Pod", name, spec={"nodeName": node, "containers": [container]})
        )
    for name in ("web", "probe"):
        await cluster.wait(f"pod/{name}", timeout=DEADLINE_S)


# -- dual stack ------------------------------------------------------------------------------------


@check("dual", "ipFamily")
async def ipv6_addresses(cluster: Cluster) -> None:
    assert "default via fd00:50:0:1::1 " in await sh(cluster, "node-0", "ip -6 route")
    assert "default via fd00:50::fe " in await sh(cluster, "node-1", "ip -6 route")
    await expect(cluster, "node-1", "ping -6 -c 1 -W 1 node-0", "fd00:50:0:1::7.* ttl=63")
    address = await pod_ip(cluster, "web")
    assert ip_address(address) in ip_network("fd00:200::/48")
    await expect(cluster, "probe", f"curl -sm 2 [{address}]", "Welcome to nginx")
    assert (await cluster.get("service/kubernetes"))["spec"]["clusterIP"] == "fd00:96::1"
    await expect(cluster, "probe", "curl -skm 2 https://kubernetes/version", "gitVersion")


@check("dual")
async def the_host_reaches_a_service_of_ipv6(cluster: Cluster) -> None:
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}
    (service,) = await cluster.apply(manifest("Service", "web", spec=spec))
    assert service["spec"]["ipFamilies"] == ["IPv6"]
    await expect(cluster, "node-0", "kubectl get service web", " fd00:50::f:")
    host = (await fetch_status(cluster.name))["nodes"][0]["underlay"]
    url = f"http://{host}:{service['spec']['ports'][0]['nodePort']}"
    async with asyncio.timeout(DEADLINE_S), aiohttp.ClientSession() as session:
        while True:
            with contextlib.suppress(aiohttp.ClientError):
                async with session.get(url) as response:
                    assert "Welcome to nginx" in await response.text()
                    return
            await asyncio.sleep(0.3)


# -- all networks ----------------------------------------------------------------------------------


@check("all", "name")
async def name(cluster: Cluster) -> None:
    assert f"fields-{os.getpid()}" in await sh(cluster, "edge", "cat /root/.kube/config")


@check("all", "nodes[].name", "nodes[].ip", "nodes[].gateway", "nodeNetwork.gateway")
async def addresses(cluster: Cluster) -> None:
    assert cluster.nodes == ("master", "edge", "late", "bastion")
    assert await sh(cluster, "edge", "hostname") == "edge\n"
    assert f"inet {EDGE}/24 " in await sh(cluster, "edge", "ip addr show eth0")
    for node, gateway in (("master", "10.50.0.253"), ("edge", "10.50.0.254")):
        assert f"default via {gateway} " in await sh(cluster, node, "ip route")
        await expect(cluster, node, f"ping -c 1 {gateway}", "1 received")


@check("all", "nodeNetwork.cidr", "nodes[].kubelet")
async def a_machine_behind_the_gateway(cluster: Cluster) -> None:
    assert await is_missing(cluster, f"node/{BASTION}")
    await expect(cluster, "edge", "getent hosts bastion", BASTION)
    await expect(
        cluster, "edge", f"traceroute -n {BASTION}", rf"1 +10.50.0.254 .*\n +2 +{BASTION} "
    )
    assert (await cluster.exec("bastion", "cat", stdin="typed")).stdout == "typed"


@check("all", "nodeNames", "nodes[].labels", "nodes[].schedulable", "nodes[].zone", "zones.count")
@check("all", "nodes[].taints[].key", "nodes[].taints[].value", "nodes[].taints[].effect")
async def node_object(cluster: Cluster) -> None:
    node = await cluster.get(f"node/{MASTER}")
    assert node["metadata"]["labels"]["tier"] == "control"
    assert node["metadata"]["labels"]["topology.kubernetes.io/zone"] == "zone-1"
    assert node["spec"]["unschedulable"]
    taint = {"key": "dedicated", "value": "infra", "effect": "PreferNoSchedule"}
    assert taint in node["spec"]["taints"]


@check("all", "zones.delay")
async def latency_between_zones(cluster: Cluster) -> None:
    found = await expect(cluster, "edge", f"ping -c 1 {MASTER}", r"time=([\d.]+) ms")
    assert float(found[1]) >= 10


@check("all", "nodes[].files", "nodes[].images", "dockerBridge")
async def disk_and_devices(cluster: Cluster) -> None:
    assert await sh(cluster, "edge", "cat /root/motd") == "welcome\n"
    assert "inet 172.18.0.1/16 " in await sh(cluster, "edge", "ip addr show docker0")
    await expect(cluster, "edge", "kubectl get events", r'nginx:1.25" already present')


@check("all", "nodes[].joinsLast")
async def dns_is_not_on_the_last_node(cluster: Cluster) -> None:
    pods = await cluster._api.client.list(PODS, "kube-system", label_selector="k8s-app=kube-dns")
    assert [pod["spec"]["nodeName"] for pod in pods.items] == [EDGE, EDGE]


@check("all", "network.podCIDR")
async def pods_reach_each_other_and_host_ports(cluster: Cluster) -> None:
    address = await pod_ip(cluster, "web")
    assert ip_address(address) in ip_network("10.200.0.0/16")
    await expect(cluster, "probe", f"curl -sm 2 {address}", "Welcome to nginx")
    await expect(cluster, "bastion", f"curl -sm 2 {EDGE}:8088", "Welcome to nginx")


@check("all", "serviceCIDR", "nodePortRange", "loadBalancerPool", "kubeProxy.mode")
async def services(cluster: Cluster) -> None:
    assert (await cluster.get("service/kubernetes"))["spec"]["clusterIP"] == "10.96.0.1"
    assert "nameserver 10.96.0.10\n" in await sh(cluster, "probe", "cat /etc/resolv.conf")
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}
    (service,) = await cluster.apply(manifest("Service", "web", spec=spec))
    port = service["spec"]["ports"][0]["nodePort"]
    assert 31000 <= port <= 31009
    await expect(cluster, "probe", "curl -sm 2 web", "Welcome to nginx")
    await expect(cluster, "edge", "kubectl get service web", r" 10\.50\.15\.\d+ ")
    assert "default/web" in await sh(cluster, "edge", "nft list ruleset")
    await expect(cluster, "bastion", f"curl -sm 2 {EDGE}:{port}", "Welcome to nginx")


@check("all", "clients")
async def client(cluster: Cluster) -> None:
    await expect(cluster, "edge", "ping -c 1 client-0", r"(?s)10\.50\.0\.10.* 1 received")


@check("all", "controlPlane.ip", "etcd.ip", "rbac")
async def servers(cluster: Cluster) -> None:
    endpoints = await cluster.get("endpoints/kubernetes")
    assert endpoints["subsets"][0]["addresses"] == [{"ip": MASTER}]
    await expect(cluster, "edge", "curl -sm 2 10.50.0.9:2379/version", "etcdserver")
    account = "/var/run/secrets/kubernetes.io/serviceaccount"
    curl = f'curl -sm 5 --cacert {account}/ca.crt -H "Authorization: Bearer $(cat {account}/token)"'
    await expect(cluster, "probe", f"{curl} https://10.96.0.1/api/v1/pods", "PodList")


async def heartbeat_packets(cluster: Cluster, node: str, node_name: str) -> int:
    """Count the packets that a node sends to the API server during one renewal of its lease."""
    await sh(cluster, node, "iptables -t raw -A OUTPUT -p tcp --dport 6443")
    await renewals(cluster, node_name, 3)
    found = await expect(cluster, node, "iptables -t raw -S OUTPUT -v", r"6443 -c (\d+)")
    return int(found[1])


async def renewals(cluster: Cluster, node: str, count: int) -> list[datetime.datetime]:
    seen: dict[str, None] = {}
    async with asyncio.timeout(DEADLINE_S):
        while len(seen) < count:
            lease = await cluster.get(f"lease/{node}", namespace="kube-node-lease")
            seen[lease["spec"]["renewTime"]] = None
            await asyncio.sleep(0.3)
    return [datetime.datetime.fromisoformat(each) for each in seen]


@check("all", "controlTraffic")
async def control_traffic_meets_rules_with_any_value(cluster: Cluster) -> None:
    assert await heartbeat_packets(cluster, "master", MASTER) > 0


@check("all", "timings.notReadyAfter", "timings.evictAfter")
async def timings(cluster: Cluster) -> None:
    tolerations = (await cluster.get("pod/web"))["spec"]["tolerations"]
    assert [each["tolerationSeconds"] for each in tolerations] == [77, 77]
    # Heartbeats come five times within notReadyAfter, and otherwise every 10 s.
    *_, before, last = await renewals(cluster, EDGE, 3)
    assert (last - before).total_seconds() < 9


@check("all", "addons.ingress", "addons.metrics", "addons.storageClass")
async def addons(cluster: Cluster) -> None:
    assert await is_missing(cluster, "ingressclass/nginx")
    assert (await cluster._api.client.raw("GET", "/apis/gateway.networking.k8s.io")).status == 404
    assert not await is_missing(cluster, "storageclass/standard")
    assert (await cluster._api.client.raw("GET", "/apis/metrics.k8s.io/v1beta1")).status == 404


@check("all", "images.unknown")
async def stand_ins(cluster: Cluster) -> None:
    spec = {"containers": [{"name": "main", "image": "example.com/missing:1"}]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "idle"}, "spec": spec}
    )
    await cluster.wait("pod/idle")
    await cluster.delete("pod/idle")


@check("all")
async def admission_webhook(cluster: Cluster) -> None:
    async def deny(request: web.Request) -> web.Response:
        review = await request.json()
        response = {"uid": review["request"]["uid"], "allowed": False, "status": {"message": "no!"}}
        return web.json_response({**review, "request": None, "response": response})

    application = web.Application()
    application.router.add_post("/", deny)
    # Valid from 2025 on, for the real clock and the virtual one.
    certificate, key = self_signed("CN=hook", ["hook.default.svc"], 1_735_689_600)
    hook = {
        "name": "deny.example.com",
        "clientConfig": {
            "service": {"namespace": "default", "name": "hook"},
            "caBundle": base64.b64encode(certificate).decode(),
        },
        "rules": [
            {
                "apiGroups": [""],
                "apiVersions": ["v1"],
                "operations": ["*"],
                "resources": ["secrets"],
            }
        ],
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }
    kind, version = "ValidatingWebhookConfiguration", "admissionregistration.k8s.io/v1"
    tls = tls_context(certificate, key)
    async with cluster.serve(application, name="hook", port=443, node=EDGE, tls=tls):
        await cluster.apply(manifest(kind, "deny", version, webhooks=[hook]))
        with pytest.raises(ApiError, match="denied the request: no!"):
            await cluster.apply(manifest("Secret", "denied"))


# -- each network ----------------------------------------------------------------------------------


@check("flannel", "network.subnetLen", "network.backend", "network.reservations")
async def flannel_routes(cluster: Cluster) -> None:
    await expect(cluster, "late", "ip route", f"10.200.7.0/26 via {EDGE} dev eth0")
    await expect(cluster, "edge", "ip route", f"/26 via {MASTER} dev eth0")


@check("flannel", "network.iface", "network.ifaceRegex", "network.ifaceCanReach")
@check("flannel", "network.publicIP")
async def flannel_interface(cluster: Cluster) -> None:
    attempts = r"(?s)matching bond0.*matching \^wlan.*ifcanreach: 10.50.0.254.*with name eth0"
    found = await expect(cluster, "edge", "journalctl -u flanneld", attempts)
    assert "Defaulting external address" not in found.string


@check("flannel", "network.leaseDuration")
async def flannel_lease(cluster: Cluster) -> None:
    await expect(cluster, "late", "journalctl -u flanneld", r"Waiting for (29|30)m\S* to renew")


@check("calico", "network.holdTime")
async def calico_hold_time(cluster: Cluster) -> None:
    await expect(cluster, "edge", "birdc show protocols all", r"Hold timer: +[\d.]+/180")
    await expect(cluster, "edge", "cat /etc/calico/confd/config/bird.cfg", "hold time 180;")


@check("calico", "network.ipAutodetectionMethod")
async def calico_interface(cluster: Cluster) -> None:
    await expect(cluster, "edge", "journalctl -u felix", f"{EDGE}/24 on matching interface eth0")


@check("flannel", "network.networkPolicies")
@check("gossip", "network.networkPolicies")
async def optional_policies(cluster: Cluster) -> None:
    spec = {"podSelector": {"matchLabels": {"app": "probe"}}, "policyTypes": ["Ingress"]}
    await cluster.apply(manifest("NetworkPolicy", "deny", "networking.k8s.io/v1", spec=spec))
    address = await pod_ip(cluster, "probe")
    await expect(cluster, "late", "iptables-save", "POD-POLICY")
    await expect(cluster, "edge", f"ping -c 1 -W 1 {address}", " 0 received")


@check("calico", "network.blockSize", "network.ipipMode")
async def calico_pool(cluster: Cluster) -> None:
    await expect(cluster, "master", "ip route", f"/28 via {EDGE} dev eth0")
    await expect(cluster, "late", "ip route", f"/28 via {EDGE} dev tunl0")


@check("calico", "network.asNumber", "network.birdDialect", "network.mrtMessages")
@check("calico", "network.bgpPort")
async def calico_bgp(cluster: Cluster) -> None:
    # With controlTraffic: host, the sessions are connections to bgpPort.
    await expect(cluster, "edge", "birdc show protocols all", r"Neighbor AS: +65001")
    await expect(cluster, "edge", "birdc show protocols", r"(?s)BIRD 2.*Established")
    await expect(cluster, "edge", "wc -c /var/log/calico/bird/messages.mrt", r"^ *[1-9]")


@check("calico", "network.gracefulBoot")
async def calico_graceful_boot(cluster: Cluster) -> None:
    await expect(cluster, "edge", "journalctl -u bird", "Graceful restart done")


@check("calico", "network.bfd.interval", "network.bfd.multiplier", "network.bfd.graceful")
async def calico_bfd(cluster: Cluster) -> None:
    await expect(cluster, "edge", "birdc show bfd sessions", rf"{MASTER} .* Up .* 2\.000 +60\.000")
    await expect(cluster, "edge", "cat /etc/calico/confd/config/bird.cfg", "bfd graceful")


@check("gossip", "network.subnetLen", "network.serf")
async def gossip_routes(cluster: Cluster) -> None:
    await expect(cluster, "late", "ip route", r"10\.200\.\d+\.\d+/26 via")
    assert "not found" in await sh(cluster, "late", "serf members")


@check("gossip", "network.encryption", "network.profile")
async def gossip_messages(cluster: Cluster) -> None:
    # The default profile probes every second; a probe has the name of its target.
    async with asyncio.timeout(DEADLINE_S), cluster.capture("edge", interface="eth0") as packets:
        port, counts = (7946).to_bytes(2) * 2, [0]
        while not (counts[-1] and counts[-2] == counts[-1]):
            await asyncio.sleep(1.5)
            messages = [each.data for each in packets if each.data[20:24] == port]
            counts.append(len(messages))
    assert not any(b"edge" in each for each in messages)


@check("weave", "network.password", "network.mtu")
async def weave_links(cluster: Cluster) -> None:
    await expect(cluster, "edge", "weave status", "Encryption: enabled")
    assert " mtu 1300 " in await sh(cluster, "probe", "ip link show eth0")


@check("weave", "network.joining")
async def weave_ring(cluster: Cluster) -> None:
    # By consensus the three nodes would own a third each.
    ring = await sh(cluster, "edge", "weave status ipam")
    assert re.search(r"\(master\) .* \((50|25)\.0% of total", ring), ring


# -- the second file -------------------------------------------------------------------------------


@check("second", "era")
async def era(cluster: Cluster) -> None:
    node = await cluster.get("node/node-0")
    assert node["status"]["nodeInfo"]["kubeletVersion"] == "v1.11.1"
    assert b'"v1.11.1"' in (await cluster._api.client.raw("GET", "/version")).body


@check("second", "dns")
async def no_dns(cluster: Cluster) -> None:
    assert await is_missing(cluster, "service/kube-dns", "kube-system")
    async with cluster.session():  # does not wait for DNS
        assert not cluster.has_dns


@check("second", "systemPods")
async def system_pods(cluster: Cluster) -> None:
    for name in ("kube-proxy", "calico-node"):
        ready = await cluster.wait(f"daemonset/{name}", namespace="kube-system", timeout=DEADLINE_S)
        assert ready
        assert ready["status"]["numberReady"] == len(cluster.nodes)


@check("second", "controlTraffic")
async def control_traffic_is_emulated(cluster: Cluster) -> None:
    await sh(cluster, "node-0", "iptables -t raw -A OUTPUT -p tcp --dport 6443")
    await cluster.apply(manifest("Service", "news", spec={"ports": [{"port": 80}]}))
    await expect(cluster, "node-0", "iptables -t raw -S OUTPUT -v", "6443 -c [1-9]")


@check("second", "network.vxlanMode", "network.nodeToNodeMesh", "network.natOutgoing")
async def calico_without_bgp_and_nat(cluster: Cluster) -> None:
    await expect(cluster, "node-1", "calicoctl get ippool -o wide", r"192.168.0.0/16 +false ")
    await expect(cluster, "node-1", "ip route", "dev vxlan.calico")
    await expect(cluster, "probe", f"curl -sm 2 {await pod_ip(cluster, 'web')}", "Welcome to nginx")
    assert "Mesh_" not in (await expect(cluster, "node-1", "birdc show protocols", "BIRD")).string


@check("shared", "nodeNetwork.shared", "network.reservedCIDRs", "network.maxBlocksPerHost")
async def pods_in_the_node_network(cluster: Cluster) -> None:
    address = await pod_ip(cluster, "web")
    assert ip_address("10.0.0.17") <= ip_address(address) <= ip_address("10.0.0.31")
    await expect(cluster, "probe", f"curl -sm 2 {address}", "Welcome to nginx")
    await expect(cluster, "node-0", "calicoctl ipam show --show-configuration", r"Host +\| +30")
    rules = await expect(cluster, "node-0", "iptables -t nat -S", "default/kubernetes")
    assert "! -s 10.0.0.0/27" not in rules.string


@check("shared", "nodeNetwork.firstClient", "controlPlane.port")
async def client_address_and_api_port(cluster: Cluster) -> None:
    await expect(cluster, "client-0", "ip address", "10.0.9.9/16")
    assert (await cluster.get("endpoints/kubernetes"))["subsets"][0]["ports"][0]["port"] == 443
    await expect(cluster, "probe", "nc -zw 2 10.0.0.101 443 && echo connected", "connected")


@check("shared", "kubelet.clusterDNS", "kubelet.clusterDomain", "kubelet.maxPods")
async def kubelet_settings(cluster: Cluster) -> None:
    await expect(cluster, "probe", "cat /etc/resolv.conf", r"svc.corp.test.*\nnameserver 10.3.0.53")
    assert (await cluster.get("node/node-0"))["status"]["allocatable"]["pods"] == "250"


# -- graphs ----------------------------------------------------------------------------------------


@check("graph", "topology.shape", "topology.seed", "topology.latency", "topology.loss")
async def links_of_a_graph(cluster: Cluster) -> None:
    await expect(cluster, "node-0", "ping -c 1 -W 1 node-2", "100% packet loss")
    some_are_lost = r" [1-9]\d?(?:\.\d+)?% packet loss.*\n.* = ([\d.]+)/"
    found = await expect(cluster, "node-0", "ping -q -c 30 -i 0.01 -W 1 node-1", some_are_lost)
    assert float(found[1]) >= 20


# -- racks, routers and links ----------------------------------------------------------------------


@check("routed", "racks[].name", "racks[].nodes", "racks[].zone", "nodes[].rack", "spines")
async def racks(cluster: Cluster) -> None:
    assert cluster.routers == ("tor-a", "tor-ab", "tor-b", "spine-0", "r1", "r2")
    for node, rack in (("node-0", "b"), ("node-1", "a")):
        labels = (await cluster.get(f"node/{node}"))["metadata"]["labels"]
        assert (labels["rack"], labels["topology.kubernetes.io/zone"]) == (rack, "west")
    assert "default via 172.20.1.1 " in await sh(cluster, "node-0", "ip route")
    await expect(cluster, "probe", f"curl -sm 2 {await pod_ip(cluster, 'web')}", "Welcome to nginx")


@check("routed", "racks[].routers")
async def two_routers_in_a_rack(cluster: Cluster) -> None:
    both = r"nexthop via 172\.20\.0\.1 .*\n.*nexthop via 172\.21\.0\.1 "
    await expect(cluster, "node-1", "ip route", both)


@check("routed", "routers[].name", "routers[].as", "routers[].bgp", "links[].ends", "links[].cidr")
async def routers(cluster: Cluster) -> None:
    await expect(cluster, "tor-b", "birdc show route all 10.99.1.0/31", "as_path: 64600 65010")
    assert "inet 10.99.1.1/31 " in await sh(cluster, "r2", "ip addr show eth0")
    assert "proto bird" not in await sh(cluster, "r2", "ip route")


@check("routed", *(f"links[].{each}" for each in ("mtu", "delay", "jitter", "loss", "rate")))
async def link_properties(cluster: Cluster) -> None:
    assert " mtu 1400 " in await sh(cluster, "r1", "ip link show eth0")
    times = r"= ([\d.]+)/[\d.]+/([\d.]+)/"
    found = await expect(cluster, "r1", "ping -c 20 -i 0.05 10.99.0.0", times)
    assert 30 <= float(found[1]) < float(found[2]) - 2
    # Each direction takes 20 ms for 1,000 bytes.
    lossy = rf"(?s) [1-9]\d(?:\.\d+)?% packet loss.*{times}"
    found = await expect(cluster, "r2", "ping -c 20 -i 0.05 -W 1 -s 1000 10.99.1.0", lossy)
    assert float(found[1]) >= 40


@check("routed", "loadBalancerMode")
async def layer_2_in_a_rack(cluster: Cluster) -> None:
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}
    await cluster.apply(manifest("Service", "web", spec=spec))
    found = await expect(cluster, "node-0", "kubectl get service web", r" (172\.20\.1\.\d+) ")
    await expect(cluster, "tor-b", f"curl -sm 2 {found[1]}", "Welcome to nginx")
