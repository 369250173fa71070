"""``trace`` meets every choice that a client can meet, and fails if one of them does."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.resource import CONFIGMAPS
from podwire.map.core.probe.legs import path_of
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import CONVERGENCE_S, set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster, Trace


async def until_healthy(cluster: Cluster, source: str, target: str, fact: str = "") -> Trace:
    async with asyncio.timeout(CONVERGENCE_S):
        while not (trace := await cluster.trace(source, target)).delivered or fact not in str(
            trace
        ):
            await asyncio.sleep(2)
    assert (trace.cause, trace.failure_share) == ("", 0), trace.text
    return trace


async def partly_failing(cluster: Cluster, target: str, *facts: str) -> Trace:
    trace = await cluster.trace("client", target)
    assert not trace.delivered, trace.text
    assert 0 < trace.failure_share < 1, trace.text
    assert "% of attempts fail" in trace.text
    assert [each for each in facts if each not in trace.cause] == [], trace.text
    return trace


async def address(cluster: Cluster, name: str) -> str:
    return str((await cluster.get(f"pod/{name}"))["status"]["podIP"])


@pytest.mark.podwire(time="virtual", nodes=2, racks=2, network="calico")
async def test_a_fault_on_one_of_several_paths(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await until_healthy(cluster, "client", "http://web")
    for spine, match in (
        ("spine-1", "--dport 80"),
        ("spine-0", "--sport 80"),
        # The handshake passes.
        ("spine-0", "--dport 80 --tcp-flags PSH PSH"),
        ("spine-1", "--sport 80 --tcp-flags PSH PSH"),
    ):
        await sh(cluster, spine, f"iptables -A FORWARD -p tcp {match} -j DROP")
        trace = await partly_failing(cluster, "http://web", spine, "firewall")
        assert [each["node"] for each in trace.path if each["dropped"]] == [spine]
        await sh(cluster, spine, "iptables -F FORWARD")
    # Only a router that has not seen the request takes the server's data for a new connection.
    await sh(cluster, "spine-0", "iptables -t nat -A PREROUTING -p tcp --sport 80 -j REDIRECT")
    for _ in range(3):
        await partly_failing(cluster, "http://web", "spine-0", "REDIRECT")
    await sh(cluster, "spine-0", "iptables -t nat -F PREROUTING")
    for tor in ("tor-0", "tor-1"):
        await sh(cluster, "spine-1", "iptables -A OUTPUT -p icmp -j DROP")
        await sh(cluster, "spine-1", f"ip link set eth{tor[-1]} mtu 1300")
        await partly_failing(cluster, "web:80", "spine-1", "1300")
        await sh(cluster, "spine-1", f"ip link set eth{tor[-1]} mtu 1500; iptables -F OUTPUT")

    rule = "-p tcp --dport 80 -m statistic --mode random --probability 0.5 -j DROP"
    await sh(cluster, "spine-0", f"iptables -A FORWARD {rule}")
    lossy = await cluster.trace("client", "web:80")
    assert (lossy.delivered, lossy.failure_share, "spine-0" in lossy.cause) == (True, 0, True)


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_many_endpoints_and_session_affinity(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply([pod(f"m{number}", "node-1", app="many") for number in range(20)])
    await cluster.apply([service("many"), service("sticky", "many", sessionAffinity="ClientIP")])
    await set_scene(cluster)
    for target in ("many:80", "sticky:80"):
        trace = await until_healthy(cluster, "client", target, "20 of 20 endpoints respond")
        assert "Note" not in trace.text
    free = next(name for name in ("m0", "m1") if name not in [each.pod for each in trace.hops])
    await sh(cluster, "node-1", f"iptables -I FORWARD -d {await address(cluster, free)} -j DROP")
    assert "19 of 20" in (await partly_failing(cluster, "many:80", "firewall")).text
    assert (await partly_failing(cluster, "sticky:80", "firewall")).failure_share == 0.05


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_one_of_two_dns_replicas(podwire_cluster: Cluster) -> None:
    cluster, kubectl = podwire_cluster, "kubectl -n kube-system"
    await set_scene(cluster)
    await sh(cluster, "node-0", f"{kubectl} scale deployment coredns --replicas=2")
    await until_healthy(cluster, "client", "kube-dns.kube-system:53", "2 of 2 endpoints")
    listed = await sh(cluster, "node-0", f"{kubectl} get pods -l k8s-app=kube-dns -o json")
    pods = [each["status"]["podIP"] for each in json.loads(listed)["items"]]
    await sh(cluster, "node-0", "sysctl -w net.bridge.bridge-nf-call-iptables=1")
    for replica in pods:
        rule = f"FORWARD -p udp -d {replica} -j DROP"
        await sh(cluster, "node-0", f"iptables -I {rule}")
        await partly_failing(cluster, "web:80", "DNS queries", replica)
        await sh(cluster, "node-0", f"iptables -D {rule}")

    # The resolver asks the next server, so a silent one only delays it.
    await sh(cluster, "client", "echo nameserver 10.3.0.53 >> /etc/resolv.conf")
    await until_healthy(cluster, "client", "web:80")

    # Only a new replica has the changed Corefile before the others reload it.
    stale = "hosts {\n 10.3.255.1 web.default.svc.cluster.local\n fallthrough\n }\n errors"
    config = json.loads(await sh(cluster, "node-0", f"{kubectl} get configmap coredns -o json"))
    patch = {"data": {"Corefile": config["data"]["Corefile"].replace("errors", stale)}}
    await cluster._api.client.patch(CONFIGMAPS, "kube-system", "coredns", patch)
    await sh(cluster, "node-0", f"{kubectl} scale deployment coredns --replicas=3")
    await until_healthy(cluster, "client", "10.3.0.10:53", "3 of 3 endpoints")
    await partly_failing(cluster, "web:80", "10.3.255.1", "hosts")


@pytest.mark.podwire(time="virtual", nodes=2, ip_family="dual")
async def test_the_family_that_the_libc_prefers(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(pod("glibc", "node-0", image="debian", command=["sleep", "infinity"]))
    await cluster.apply(service("both", "web", ipFamilyPolicy="RequireDualStack"))
    await set_scene(cluster)
    await until_healthy(cluster, "glibc", "both:80", "[fd")
    for tool, fails, works in (("ip6tables", "glibc", "client"), ("iptables", "client", "glibc")):
        rule = "FORWARD -p tcp --dport 80 -j DROP"
        await sh(cluster, "node-1", f"{tool} -I {rule}")
        failed, other = [await cluster.trace(each, "both:80") for each in (fails, works)]
        assert (failed.delivered, failed.failure_share, other.delivered) == (False, 1, True)
        assert f" {tool} -D " in failed.remedy
        assert all("the client prefers IPv" in each.text for each in (failed, other))
        await sh(cluster, "node-1", f"{tool} -D {rule}")


def ingress(**annotations: str) -> dict[str, Any]:
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    named = {f"nginx.ingress.kubernetes.io/{key}": each for key, each in annotations.items()}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": "shop", "annotations": named},
        "spec": {"rules": [{"host": "shop.test", "http": {"paths": paths}}]},
    }


@pytest.mark.podwire(time="virtual", nodes=2, network="calico")
async def test_the_backend_of_an_ingress(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply([ingress(), pod("w2", "node-1", app="web")])
    await set_scene(cluster)
    await until_healthy(cluster, "client", "web:80", "2 of 2 endpoints")
    await until_healthy(cluster, "client", "ingress/shop")

    # The controller tries another endpoint only after its timeout, by default a minute.
    rule = f"PREROUTING -t raw -p tcp -d {await address(cluster, 'w2')} -j DROP"
    await sh(cluster, "node-1", f"iptables -I {rule}")
    await partly_failing(cluster, "ingress/shop", "node-1's firewall")
    await cluster.apply(ingress(**{"proxy-connect-timeout": "5"}))
    async with asyncio.timeout(CONVERGENCE_S):
        while "after up to 5 s" not in (await cluster.trace("client", "ingress/shop")).text:
            await asyncio.sleep(2)
    await partly_failing(cluster, "ingress/shop", "node-1's firewall")
    await cluster.apply(ingress(**{"proxy-connect-timeout": "1"}))
    await until_healthy(cluster, "client", "ingress/shop", "retries with another endpoint")
    await sh(cluster, "node-1", f"iptables -D {rule}")

    selector = {"matchLabels": {"app": "web"}}
    await cluster.apply(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": "closed"},
            "spec": {"podSelector": selector, "ingress": [{"from": [{"podSelector": {}}]}]},
        }
    )
    machines, api = cluster._machines, cluster._api.client
    async with asyncio.timeout(CONVERGENCE_S):
        while (
            traced := await machines.trace(api, "default", "client", "ingress/shop", False, False)
        ).delivered:
            await asyncio.sleep(1)
    assert "closed" in traced.cause, traced.text()
    assert traced.to_json()["failure_share"] == 1
    legs = path_of(traced).legs
    (proxy,) = (each for each in legs if each.kind == "proxy")
    assert "ingress-nginx-controller" in proxy.stops[0].pod
    assert (legs[-1].kind, legs[-1].dropped) == ("policy", True)
