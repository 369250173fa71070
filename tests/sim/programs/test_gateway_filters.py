"""Mirrors, timeouts and WebSockets of the built-in Gateway, under faults and in diagnosis."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

from podwire.emulator.kube.gateway.kinds import PROXY_NAMESPACE
from podwire.emulator.userland.gateway import mirroring
from podwire.map.core.details import details
from podwire.map.core.scene.inventory import inventory_of
from podwire.map.core.snapshot import Snapshot, View
from tests.support.cluster.diagnosis import evidence_of, sh
from tests.support.gateway_app import App
from tests.support.gateways import (
    Object,
    backend,
    echo,
    gateway,
    listener,
    mirror,
    modifier,
    reasons,
    regex,
    route,
    rule,
)

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", seed=7, nodes=2)]
CLOSED = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "closed"},
    "spec": {"podSelector": {"matchLabels": {"app": "blocked"}}, "policyTypes": ["Ingress"]},
}


async def set_rules(cluster: Cluster, *rules: Object) -> None:
    await cluster.apply(route("r", *rules))
    await asyncio.sleep(2)  # of virtual time


async def start_gateway(cluster: Cluster) -> tuple[str, str]:
    """Return the URL of a new Gateway, and the node on which its proxy does not run."""
    await cluster.apply(gateway("edge", listener("http")))
    edge = await cluster.wait("gateway/edge", "condition=Programmed")
    script = f"kubectl get pods -n {PROXY_NAMESPACE} -o jsonpath={{..nodeName}}"
    (far,) = {"node-0", "node-1"} - {(await sh(cluster, "node-0", script)).strip()}
    return f"http://{edge['status']['addresses'][0]['value']}", far


async def timed(cluster: Cluster, url: str, method: str = "GET", **more: Any) -> tuple[Any, float]:
    """Return the status, or "cut off", and the seconds that the response took."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    async with cluster.session() as http, http.request(method, url, **more) as response:
        try:
            await response.read()
        except aiohttp.ClientPayloadError, aiohttp.ClientOSError:
            return "cut off", round(loop.time() - began, 1)
        return response.status, round(loop.time() - began, 1)


async def proxy_log(cluster: Cluster) -> str:
    script = f"kubectl logs -n {PROXY_NAMESPACE} --tail=1000 -l app.kubernetes.io/name"
    return await sh(cluster, "node-0", script)


async def test_timeouts_end_responses_but_not_websockets(podwire_cluster: Cluster) -> None:
    cluster, app = podwire_cluster, App()
    url, far = await start_gateway(cluster)

    async def set_timeouts(**timeouts: str) -> None:
        marked = rule("app", filters=[modifier("Response", Mark="set")])
        await set_rules(cluster, marked | {"timeouts": timeouts})

    async with cluster.serve(app.app, name="app", port=80, node=far):
        for field in ("request", "backendRequest"):
            await set_timeouts(**{field: "1s"})
            assert await timed(cluster, f"{url}/?wait=0.9") == (200, 0.9)
            assert await timed(cluster, f"{url}/?wait=1.1") == (504, 1)
            assert await timed(cluster, f"{url}/stream?parts=2") == (200, 0.8)
            assert await timed(cluster, f"{url}/stream?parts=9") == ("cut off", 1)
        assert len(app.requests) == 4, "a request that has timed out is not repeated"

        async with cluster.session() as http:
            with pytest.raises(aiohttp.WSServerHandshakeError, match="504") as error:
                await http.ws_connect(f"{url}/?wait=2")
            assert error.value.headers["Mark"] == "set"
            async with http.ws_connect(f"{url}/socket") as socket:
                await asyncio.sleep(3)  # of virtual time
                await socket.send_str("late" * 50_000)
                assert await socket.receive_str() == "LATE" * 50_000
        await asyncio.sleep(1)  # of virtual time
        assert '"GET /socket HTTP/1.1" 101' in await proxy_log(cluster)

        traced = await cluster.trace(far, f"{url}/?wait=2")
        assert traced.cause == (
            "HTTPRoute r allows less time than Service app needs to respond: "
            "it has rules[0].timeouts.backendRequest of 1s; this follows a change: "
            'in HTTPRoute r, spec.rules[0].timeouts.backendRequest was added: "1s".'
        )


async def test_a_timeout_under_faults_of_the_network(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    _, far = await start_gateway(cluster)
    (near,) = {"node-0", "node-1"} - {far}
    async with cluster.serve(App().app, name="app", port=80, node=far):
        await set_rules(cluster, rule("app") | {"timeouts": {"backendRequest": "1s"}})
        async with cluster.impair("node-0", "node-1", delay=0.3):
            traced = await cluster.trace(near, "httproute/r")
        assert "of 1s, and the network alone takes 1.2" in traced.cause, traced
        async with cluster.cut("node-0", "node-1"):
            traced = await cluster.trace(near, "httproute/r")
        assert "cut" in traced.cause, traced
        assert "response, after rules[0].timeouts.backendRequest of 1s" in str(traced)


async def test_long_timeouts_and_one_slow_backend(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    url, far = await start_gateway(cluster)
    async with (
        cluster.serve(App().app, name="app", port=80),
        cluster.serve(App(delay_s=2).app, name="slow", port=80),
    ):
        for timeouts, expected in (
            ({}, (504, 60)),
            ({"request": "0s"}, (200, 70)),
            ({"request": "65s"}, (504, 65)),
        ):
            await set_rules(cluster, rule("app") | {"timeouts": timeouts})
            assert await timed(cluster, f"{url}/?wait=70") == expected

        backends = [backend("app", weight=9), backend("slow")]
        await set_rules(cluster, {"backendRefs": backends, "timeouts": {"request": "1s"}})
        traced = await cluster.trace(far, "httproute/r")
        assert "less time than Service slow needs" in traced.cause, traced
        assert "about 10 % of attempts fail" in str(traced)
        await set_rules(cluster, {"backendRefs": backends, "timeouts": {"request": "3s"}})
        assert (await cluster.trace(far, "httproute/r")).delivered


@pytest.mark.podwire(time="virtual", seed=7, nodes=2, network="calico")
async def test_no_mirror_affects_the_client(podwire_cluster: Cluster) -> None:
    cluster, app, slow = podwire_cluster, App(), App(delay_s=100)
    await cluster.apply([*echo("blocked"), CLOSED])
    url, far = await start_gateway(cluster)
    async with (
        cluster.serve(app.app, name="app", port=80),
        cluster.serve(slow.app, name="slow", port=80, node=far),
    ):
        mirrors = [mirror("slwo"), mirror("slow"), mirror("blocked")]
        orders = {"matches": [{"path": regex("/orders/[0-9]+")}], "backendRefs": [backend("app")]}
        no_backend = rule("", "/none", filters=[mirror("slow")])
        await set_rules(cluster, orders | {"filters": mirrors}, no_backend)
        (status,) = (await cluster.get("httproute/r"))["status"]["parents"]
        assert [*reasons(status).values()] == ["True Accepted", "False BackendNotFound"]

        body = bytes(range(256)) * 200
        assert await timed(cluster, f"{url}/orders/7?q", "PUT", data=body, chunked=True) == (200, 0)
        assert await timed(cluster, f"{url}/none", "POST", data=b"x") == (500, 0)
        assert await timed(cluster, f"{url}/none") == (500, 0)
        await asyncio.sleep(6)  # of virtual time
        assert app.requests == [("PUT", "/orders/7?q", body)]
        assert slow.requests == [*app.requests, ("POST", "/none", b"x"), ("GET", "/none", b"")]
        assert 'mirror default/blocked: "PUT /orders/7?q": ' in await proxy_log(cluster)

        await set_rules(cluster, orders | {"filters": mirrors})
        traced = await cluster.trace(far, "httproute/r")
        assert traced.delivered, traced
        for text in (
            "rules[0]: RegularExpression /orders/[0-9]+",
            "mirrored to Service slwo:80 (invalid), Service slow:80, Service blocked:80",
            "default/slwo does not exist",
            "of the mirror Service blocked",
        ):
            assert text in str(traced)
        snapshot = Snapshot(await evidence_of(cluster))
        box = inventory_of(snapshot, View()).services["gateway/default/edge"]
        assert box.addresses[1] == "r → app, slwo (mirror), slow (mirror), blocked (mirror)"
        (row,) = (details(snapshot, box.key) or {})["tables"][-1]["rows"]
        assert row[-1].startswith("app:80, mirror slwo:80 (BackendNotFound), mirror slow:80")

        findings = {each.subject.name: each for each in await cluster.diagnose()}
        assert findings.keys() == {"r", "closed"}
        await sh(cluster, "node-0", findings["r"].remedy.partition(": ")[2])
        await asyncio.sleep(2)  # of virtual time
        (status,) = (await cluster.get("httproute/r"))["status"]["parents"]
        assert reasons(status)["ResolvedRefs"] == "True ResolvedRefs"


async def test_copies_beyond_the_limit_are_dropped(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mirroring, "MAX_COPIES_PER_SERVICE", 4)
    cluster, slow, fast = podwire_cluster, App(delay_s=100), App()
    url, _ = await start_gateway(cluster)
    async with (
        cluster.serve(fast.app, name="fast", port=80),
        cluster.serve(slow.app, name="slow", port=80),
    ):
        await set_rules(cluster, rule("fast", filters=[mirror("slow"), mirror("fast")]))
        assert {await timed(cluster, url) for _ in range(6)} == {(200, 0)}
        await asyncio.sleep(61)  # of virtual time
        assert (len(slow.requests), len(fast.requests)) == (4, 12)
        log = await proxy_log(cluster)
        assert (log.count("dropped"), log.count("timed out")) == (2, 4)
        await timed(cluster, url)
        await asyncio.sleep(1)  # of virtual time
        assert len(slow.requests) == 5
