"""Whole clusters in virtual time, as tests of users have them."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import aiohttp
import httpx
import pytest
from aiohttp import web

import podwire
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.sim.world import World

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Cluster

WEB = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
"""


async def hello(request: web.Request) -> web.Response:
    return web.Response(text=f"hello {request.remote}")


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", seed=7, nodes=3, dns=False)
async def test_the_pods_of_a_dead_node_run_elsewhere(
    podwire_cluster: Cluster,
) -> None:
    cluster, loop = podwire_cluster, asyncio.get_running_loop()
    await cluster.apply(WEB)
    await cluster.wait("deployment/web")
    died_at = loop.time()
    async with cluster.poweroff("node-1"):
        await cluster.wait("node/node-1", "condition=Ready=Unknown", timeout=60)
        assert 40 <= loop.time() - died_at <= 55
        await cluster.wait("deployment/web", "condition=Available=False", timeout=60)
        await cluster.wait("deployment/web", "jsonpath={.status.readyReplicas}=3", timeout=600)
        assert 340 <= loop.time() - died_at <= 360
    await cluster.wait("node/node-1")


@pytest.mark.slow
async def test_short_timings_speed_up_eviction(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("timings: {notReadyAfter: 2s, evictAfter: 1s}")

    async def scenario() -> float:
        async with podwire.Cluster(file, dns=False, time="virtual") as cluster:
            await cluster.apply(WEB)
            await cluster.wait("deployment/web")
            loop = asyncio.get_running_loop()
            died_at = loop.time()
            async with cluster.poweroff("node-1"):
                await cluster.wait("node/node-1", "condition=Ready=Unknown")
                await cluster.wait("deployment/web", "jsonpath={.status.readyReplicas}=2")
                await cluster.wait("deployment/web", "jsonpath={.status.readyReplicas}=3")
                return loop.time() - died_at

    took_s = await asyncio.to_thread(podwire.run, scenario, time="virtual")
    # Its last heartbeat was up to 0.4 s before.
    assert 2.6 <= took_s < 4


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2)
async def test_programs_names_and_faults_are_those_of_real_time(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    app = web.Application()
    app.router.add_get("/", hello)
    async with (
        cluster.serve(app, name="shop", port=80, node="node-0"),
        cluster.session(node="node-1", timeout=aiohttp.ClientTimeout(total=60)) as http,
    ):
        async with http.get("http://shop/") as answer:
            client = (await cluster.get("pod/client"))["status"]["podIP"]
            assert await answer.text() == f"hello {client}"
        async with httpx.AsyncClient(transport=cluster.httpx_transport("client")) as other:
            assert (await other.get("http://shop/")).text == f"hello {client}"
            with pytest.raises(httpx.ConnectError):
                await other.get(f"http://{client}:81/")
        async with cluster.cut("node-0", "node-1"):
            with pytest.raises(TimeoutError):
                await http.get("http://shop/")
            trace = await cluster.trace("client", "shop:80")
            assert "node-1 ↔ node-0 is cut" in trace.reason or "is cut" in str(trace)
        async with cluster.impair("client", "shop", delay=0.5):
            began = asyncio.get_running_loop().time()
            async with http.get("http://shop/") as answer:
                assert answer.status == 200
            assert 1 <= asyncio.get_running_loop().time() - began < 10
        assert (await cluster.exec("node-0", "hostname")).stdout == "node-0\n"
        async with cluster.capture("client") as packets:
            await http.get("http://shop/")
        assert packets


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_faults_follow_a_schedule(podwire_cluster: Cluster) -> None:
    cluster, loop = podwire_cluster, asyncio.get_running_loop()
    timetable = """
    - {at: 10s, for: 20s, cut: [node-0, node-1]}
    - {at: 15s, impair: [node-0, node-1], delay: 100ms}
    - {at: 50s, for: 10s, poweroff: node-1}
    """
    began = loop.time()
    seen = {}
    async with cluster.schedule(timetable):
        for at in (5, 12, 20, 40, 55):
            await asyncio.sleep(began + at - loop.time())
            seen[at] = (await cluster.trace("node-0", "node-1")).delivered
    assert seen == {5: True, 12: False, 20: False, 40: True, 55: False}
    assert (await cluster.trace("node-0", "node-1")).delivered
    for wrong, said in (
        ("- {at: soon, cut: a}\n", "'soon' is not a duration"),
        ("- {melt: node-1}\n", "expected one of cut, impair, crash"),
        ("cut: [a, b]\n", "a schedule must be a list of mappings"),
    ):
        with pytest.raises(UsageError, match=said):
            cluster.schedule(wrong)


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_node_settings_are_restored(podwire_cluster: Cluster) -> None:
    limit = "net.netfilter.nf_conntrack_max"

    async def settings() -> tuple[str, str]:
        shown = await podwire_cluster.exec("node-0", "ip", "link", "show", "eth0")
        found = await podwire_cluster.exec("node-0", "sysctl", "-n", limit)
        return shown.stdout.split()[4], found.stdout.strip()

    before = await settings()
    async with podwire_cluster.sysctl("node-0", limit, 1), podwire_cluster.mtu("node-0", 1000):
        assert await settings() == ("1000", "1")
    assert await settings() == before
    with pytest.raises(PodwireError, match=r"node-0: sysctl .* cannot stat"):
        async with podwire_cluster.sysctl("node-0", "net.nothing", 1):
            pass


def run_scenario(seed: int) -> tuple[float, list[str]]:
    """When all pods of a deployment run, everything that happened until then, and their names."""

    async def scenario() -> tuple[float, list[str]]:
        async with podwire.Cluster(nodes=2, dns=False, time="virtual") as cluster:
            await cluster.apply(WEB)
            await cluster.wait("deployment/web")
            loop = asyncio.get_running_loop()
            assert isinstance(loop, SimLoop)
            now, lines = loop.time(), list(World.of(loop).trace.lines)
            pods = (await cluster._api.client.list(PODS, "default")).items
            return now, lines + [pod["metadata"]["name"] for pod in pods]

    return podwire.run(scenario, time="virtual", seed=seed)


@pytest.mark.slow
def test_the_same_seed_gives_the_same_packets() -> None:
    first = run_scenario(1)
    assert run_scenario(1) == first
    assert run_scenario(2)[1] != first[1]


async def test_other_event_loops_are_rejected_with_a_usage_hint() -> None:
    with pytest.raises(UsageError, match=r"podwire\.run\(main, time=\"virtual\", seed=…\)"):
        async with podwire.Cluster(time="virtual"):
            pass


def whole_node(name: str, memory: str, **spec: object) -> dict[str, object]:
    """A pod that wants all memory of a node."""
    container = {"name": "c", "image": "nginx", "resources": {"requests": {"memory": memory}}}
    meta = {"name": name}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": meta,
        "spec": {"containers": [container], "terminationGracePeriodSeconds": 5, **spec},
    }


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", seed=7, nodes=1, dns=False)
async def test_a_high_priority_pod_preempts_a_low_priority_one(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    memory = (await cluster.get("node/node-0"))["status"]["allocatable"]["memory"]
    await cluster.apply(
        {
            "apiVersion": "scheduling.k8s.io/v1",
            "kind": "PriorityClass",
            "metadata": {"name": "urgent"},
            "value": 1000,
        }
    )
    await cluster.apply(whole_node("patient", memory))
    await cluster.wait("pod/patient")
    await cluster.apply(whole_node("urgent", memory, priorityClassName="urgent"))
    await cluster.wait("pod/urgent", "jsonpath={.status.nominatedNodeName}=node-0")
    await cluster.wait("pod/urgent")
    with pytest.raises(PodwireError, match="patient"):
        await cluster.get("pod/patient")


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1)
async def test_httpx_transport_has_the_connection_limit_of_httpx(podwire_cluster: Cluster) -> None:
    cluster, all_arrived = podwire_cluster, asyncio.Barrier(100)

    async def respond_together(request: web.Request) -> web.Response:
        await all_arrived.wait()
        return web.Response()

    app = web.Application()
    app.router.add_get("/", respond_together)
    async with (
        cluster.serve(app, name="shop", port=80),
        cluster.session(),
        httpx.AsyncClient(transport=cluster.httpx_transport("client")) as http,
    ):
        await asyncio.gather(*(http.get("http://shop/") for _ in range(all_arrived.parties)))


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_suggested_commands_name_the_namespace(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    spec = {"nodeSelector": {"no": "node"}, "containers": [{"name": "a", "image": "nginx"}]}
    await cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}
    await cluster.apply(pod, namespace="shop")
    with pytest.raises(PodwireError, match=r"delete\('pods/web', namespace='shop'\)"):
        async with cluster.serve(web.Application(), name="web", port=80, namespace="shop"):
            pass
    with pytest.raises(TimeoutError, match="kubectl describe pod web -n shop"):
        await cluster.wait("pod/web", namespace="shop", timeout=1)
