"""Failures that a probe does not meet itself: behind the server, or a moment earlier."""

from __future__ import annotations

import asyncio
import shlex
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual", nodes=2, network="calico")
ONLY_CLIENT = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: only-client}
spec:
  podSelector: {matchLabels: {%s}}
  ingress: [from: [podSelector: {matchLabels: {app: client}}]]
"""


async def start_proxy(cluster: Cluster, name: str, locations: str) -> None:
    """Start nginx with these locations, behind a Service of the same name."""
    configuration = {"default.conf": f"server {{ listen 80; {locations} }}"}
    config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
    mounts = [{"name": "conf", "mountPath": "/etc/nginx/conf.d"}]
    proxy = pod(name, "node-0", container={"volumeMounts": mounts})
    proxy["spec"]["volumes"] = [{"name": "conf", "configMap": {"name": name}}]
    await cluster.apply([config_map | {"data": configuration}, proxy, service(name)])
    await cluster.wait(f"service/{name}", "served")
    # nginx listens after it has resolved its upstreams.  As in Calico, a query that is sent before
    # Felix knows the pod is dropped, and the resolver repeats it after 5 s.
    async with asyncio.timeout(10):
        while "start worker processes" not in await cluster.logs(name):
            await asyncio.sleep(0.1)


async def in_background(cluster: Cluster, where: str, script: str) -> str:
    """Start a script, and return its process ID."""
    started = f"nohup sh -c {shlex.quote(script)} >/dev/null 2>&1 & echo $!"
    return (await sh(cluster, where, started)).strip()


async def works(cluster: Cluster, url: str) -> bool:
    return not (await cluster.exec("client", "curl", "-fsS", "-m", "1", url)).exit_code


async def through_outages(cluster: Cluster, url: str, count: int) -> None:
    """Send requests until the client has seen so many outages begin and end."""
    async with asyncio.timeout(200):
        for expected in (False, True) * count:
            while await works(cluster, url) != expected:
                await asyncio.sleep(1)


async def trace(cluster: Cluster, url: str) -> Any:
    return await cluster.trace("client", url)


async def test_a_trace_follows_a_request_through_proxies(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    front = "location / { proxy_pass http://web; } location /own { return 500; } "
    front += "location /typo { resolver kube-dns.kube-system; set $u wbe; proxy_pass http://$u; }"
    await start_proxy(cluster, "front", front)
    await start_proxy(cluster, "edge", "location / { proxy_pass http://front; }")
    healthy = await trace(cluster, "http://edge/")
    assert (healthy.delivered, healthy.cause) == (True, "")
    assert "no Service wbe" in (await trace(cluster, "http://front/typo")).cause

    await cluster.apply(ONLY_CLIENT % "app: web")
    loop = await in_background(cluster, "front", "while true; do curl -m 1 web; done")
    await asyncio.sleep(2)
    blocked = await trace(cluster, "http://edge/")
    assert "NetworkPolicy only-client" in blocked.cause
    assert blocked.text.count("for the request") == 2
    assert "(HTTP 500)" in (await trace(cluster, "http://edge/own")).cause

    recreate = (
        "kubectl delete netpol/only-client svc/web; kubectl expose pod w1 --name=web --port=80"
    )
    await sh(cluster, "front", f"kill {loop}")
    await sh(cluster, "node-0", f"{recreate}; sleep 2")
    stale = await trace(cluster, "http://front/")
    assert "the address that Service web had before" in stale.cause
    await sh(cluster, "node-0", f"{stale.remedy.rpartition(': ')[2]}; sleep 2")
    assert await works(cluster, "http://edge/")


async def test_a_black_hole_behind_a_proxy_fails_large_requests(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await start_proxy(cluster, "front", "location / { proxy_pass http://web; }")
    await sh(cluster, "node-1", "ip link set eth0 mtu 1290")
    assert await works(cluster, "http://front/")

    hanging = await trace(cluster, "http://front/")

    assert not hanging.delivered, hanging.text
    assert "Packets over 1290 bytes are dropped at node-1's eth0" in hanging.cause


async def test_a_response_fails_if_its_end_is_lost(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await start_proxy(cluster, "back", f"location / {{ return 200 {'x' * 2000}; }}")
    await start_proxy(cluster, "front", "location / { proxy_pass http://back; }")
    address = (await cluster.get("pod/back"))["status"]["podIP"]
    last_segments = f"-s {address} -p tcp --tcp-flags PSH PSH"
    await sh(cluster, "node-0", f"iptables -t mangle -I FORWARD {last_segments} -j DROP")

    for url in ("http://back/", "http://front/"):
        assert not await works(cluster, url)
        stalled = await trace(cluster, url)
        assert not stalled.delivered
        assert "mangle FORWARD" in stalled.cause, stalled.text


async def test_a_flapping_pod_is_the_cause_until_it_stops(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    probe = {"exec": {"command": ["test", "!", "-e", "/tmp/busy"]}, "periodSeconds": 1}
    api = pod("api", "node-1", container={"readinessProbe": probe | {"failureThreshold": 1}})
    await cluster.apply([api, service("api")])
    await cluster.wait("service/api", "served")
    script = "while true; do sleep 6; touch /tmp/busy; sleep 3; rm /tmp/busy; done"
    loop = await in_background(cluster, "api", script)

    await through_outages(cluster, "http://api/", 1)
    once = await trace(cluster, "http://api/")
    assert (once.delivered, once.cause) == (True, "")
    assert "the Service had no ready endpoints; pod api had become unready" in once.text

    await through_outages(cluster, "http://api/", 1)
    assert [finding.is_note for finding in await cluster.diagnose(notes=True)] == [True]

    await through_outages(cluster, "http://api/", 1)
    thrice = await trace(cluster, "http://api/")
    assert thrice.delivered
    assert "pod api flaps: it has become unready 3 times" in thrice.cause
    assert "in 3 outages" in thrice.text
    assert [finding.kind for finding in await cluster.diagnose()] == ["flapping"]

    await sh(cluster, "api", f"kill {loop}; sleep 12")
    assert await cluster.diagnose(notes=True) == []


async def test_a_proxy_that_fails_only_sometimes_or_has_given_up(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    second = pod("w2", "node-1", app="web")
    second["metadata"]["labels"]["second"] = "yes"
    await cluster.apply([second, service("all", "web", clusterIP="None")])
    await cluster.wait("pod/w2")
    await asyncio.sleep(10)
    locations = "proxy_connect_timeout 200ms; location / { proxy_pass http://web; } "
    await start_proxy(cluster, "front", locations + "location /all { proxy_pass http://all/; }")

    await cluster.apply(ONLY_CLIENT % "second: 'yes'")
    await asyncio.sleep(2)
    for _ in range(4):
        assert "only-client" in (await trace(cluster, "http://front/")).cause

    await cluster.apply(ONLY_CLIENT % "app: web")
    await asyncio.sleep(2)
    # After this request, nginx skips both servers for 10 s.
    assert not await works(cluster, "http://front/all")
    assert "only-client" in (await trace(cluster, "http://front/all")).cause


async def test_earlier_probes_and_injected_faults_do_not_flap(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    for _ in range(3):
        async with cluster.cut("node-0", "node-1"):
            assert not (await trace(cluster, "web:80")).delivered
        await asyncio.sleep(5)
        assert "Note" not in (await trace(cluster, "web:80")).text
    for _ in range(3):
        async with cluster.crash("node-1"):
            await asyncio.sleep(10)
        await asyncio.sleep(20)
    assert await cluster.diagnose() == []
    assert "while faults were injected" in (await cluster.diagnose(notes=True))[0].cause


async def test_diagnose_follows_the_lost_flows_of_real_clients(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await cluster.apply(
        pod("udp", "node-1", image="nicolaka/netshoot", command=["nc", "-ukl", "5000"])
    )
    await cluster.wait("pod/udp")
    address = (await cluster.get("pod/udp"))["status"]["podIP"]
    rule = "PREROUTING -t raw -p udp --dport 5000:5001 -j DROP"
    await sh(cluster, "node-1", f"iptables -I {rule}")
    for port, kinds in ((5001, []), (5000, ["firewall-drop"])):
        await cluster.exec("client", "sh", "-c", f"echo x | nc -u -w1 {address} {port}")
        assert [finding.kind for finding in await cluster.diagnose()] == kinds
    await sh(cluster, "node-1", f"iptables -D {rule}")
    assert await cluster.diagnose() == []


@pytest.mark.thorough("ip route *", "ip link *")
@pytest.mark.parametrize(
    ("harm", "repair"),
    [
        ("iptables -I FORWARD -p tcp -j DROP", "iptables -D FORWARD -p tcp -j DROP"),
        ("ip route add blackhole $W1", "ip route del blackhole $W1"),
        ("ip link set tunl0 down", "ip link set tunl0 up"),
    ],
)
async def test_the_remedy_ends_a_loop(podwire_cluster: Cluster, harm: str, repair: str) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    address = (await cluster.get("pod/w1"))["status"]["podIP"]
    script = f"while true; do sleep 19; {harm}; sleep 5; {repair}; done".replace("$W1", address)
    await in_background(cluster, "node-0", script)
    await through_outages(cluster, "http://web/", 3)
    (finding,) = await cluster.diagnose()
    assert harm.replace("$W1", address) in finding.cause
    assert (await trace(cluster, "http://web/")).remedy == finding.remedy

    while await works(cluster, "http://web/"):
        await asyncio.sleep(1)
    assert (await trace(cluster, "http://web/")).remedy == finding.remedy
    await cluster.exec("node-0", *shlex.split(finding.remedy.partition(" -- ")[2]))
    # BIRD withdraws a route late.  A loop that is still running would count for 38 s.
    await asyncio.sleep(30)
    assert await cluster.diagnose() == []
    repaired = await trace(cluster, "http://web/")
    assert (repaired.delivered, repaired.cause) == (True, "")


@pytest.mark.podwire(time="virtual", nodes=2, network="flannel")
async def test_the_remedy_for_a_loop_restores_a_devices_routes(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    add, link = "ip route add 198.51.100.0/24 dev flannel.1", "ip link set flannel.1"
    script = f"while true; do {add}; sleep 19; {link} down; sleep 9; {link} up; done"
    await in_background(cluster, "node-0", script)
    await asyncio.sleep(3 * 28 + 20)
    remedy = (await trace(cluster, "http://web/")).remedy
    await cluster.exec("node-0", *shlex.split(remedy.partition(" -- ")[2]))
    assert "flannel.1" in await sh(cluster, "node-0", "ip route show 198.51.100.0/24")


async def test_dropped_calls_show_what_a_pod_depends_on(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    address = (await cluster.get("service/web"))["spec"]["clusterIP"]
    probe = {"exec": {"command": ["curl", "-fsm1", address]}, "periodSeconds": 2}
    await cluster.apply([pod("api", "node-1", container={"readinessProbe": probe}), service("api")])
    await cluster.wait("service/api", "served")
    select = """kubectl patch service web -p '{"spec": {"selector": {"app": "%s"}}}'; sleep 15"""
    await sh(cluster, "node-0", select % "wbe")
    assert (await trace(cluster, "api:80")).cause.startswith("Service web selects app=wbe")
    (finding,) = await cluster.diagnose()
    assert any("Pod api is not ready" in effect for effect in finding.effects)

    await sh(cluster, "node-0", select % "web")
    former = (await cluster.get("pod/client"))["status"]["podIP"]
    await sh(cluster, "node-0", "kubectl delete pod client --now; sleep 5")
    await cluster.exec("api", "curl", "-m", "5", former)
    (note,) = await cluster.diagnose(notes=True)
    assert (note.kind, note.is_note, note.subject.name) == ("stale-address", True, "api")


@pytest.mark.podwire(time="virtual", nodes=2, network="flannel")
async def test_the_routes_that_a_loop_loses_are_its_effects(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    link = "ip link set flannel.1"
    loop = f"while true; do {link} down; sleep 5; {link} up; sleep 20; done"
    await in_background(cluster, "node-1", loop)
    await asyncio.sleep(60)
    (finding,) = await cluster.diagnose()
    assert any("lacks the route" in effect for effect in finding.effects)
    await sh(cluster, "node-1", shlex.split(finding.remedy.partition(" -- ")[2])[2])
    assert await cluster.diagnose() == []
