"""The Ingress and the API server's proxies pass the bytes of targets and headers unchanged."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.support.gateways import echo
from tests.support.programs.wire_heads import Message, exchange, listening

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", seed=7, nodes=1)]
# In virtual time, which is long enough for a pod to start and for every controller to react.
SETTLE_S = 30
PAUSE = "registry.k8s.io/pause:3.10"
TARGET = b"/a/http://b.test/%2F%ff?q=\xc5\x81\xff"
END_TO_END = [(b"X-A", b"Dvo\xc5\x99\xc3\xa1k"), (b"x-a", b"\xff\xc2\xa0"), (b"X-A", b"")]
HOPS = [(b"X-Hop", b"1"), (b"Keep-Alive", b"1"), (b"Connection", b"x-hop, close")]


async def start_shop(cluster: Cluster) -> None:
    """Create the Service shop, whose pod leaves its port to the test."""
    pod, service = echo("shop")
    pod["spec"]["containers"][0]["image"] = PAUSE
    await cluster.apply([pod, service])
    await cluster.wait("service/shop")


async def test_kubectl_proxy_the_api_server_and_the_kubelet(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start_shop(cluster)
    await cluster.apply(
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "on-host"},
            "spec": {"hostNetwork": True, "containers": [{"name": "pause", "image": PAUSE}]},
        }
    )
    await cluster.wait("pod/on-host")
    proxy = asyncio.create_task(cluster.exec("node-0", "kubectl", "proxy"))
    await asyncio.sleep(1)

    async def send(target: bytes) -> Message:
        headers = [(b"Host", b"localhost"), *END_TO_END, *HOPS]
        request = Message(b"GET /api/v1/namespaces/default/%s HTTP/1.1" % target, headers)
        connecting = cluster.network("on-host").open_connection("127.0.0.1", 8001)
        return Message.parse(await exchange(connecting, request))

    async with listening(cluster.network("shop"), "0.0.0.0", 3000) as backend:
        backend.expect(Message(b"HTTP/1.1 200 OK", [*END_TO_END, *HOPS]))
        reply = await send(b"services/shop/proxy" + TARGET)
    received = Message.parse(backend.received[0])
    assert received.start == b"GET %s HTTP/1.1" % TARGET
    for message in (received, reply):
        found = message.by_name()
        assert found[b"x-a"] == [value for _, value in END_TO_END]
        assert not found.keys() & {b"x-hop", b"keep-alive", b"authorization"}
    for target, status in ((b"pods/\xff", b"404"), (b"pods?labelSelector=\xff", b"400")):
        assert (await send(target)).start.split()[1] == status
    proxy.cancel()
    await asyncio.wait([proxy])


async def test_the_ingress_drops_underscores_unless_configured(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start_shop(cluster)
    to_shop = {"service": {"name": "shop", "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": to_shop}]
    await cluster.apply(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "Ingress",
            "metadata": {"name": "shop"},
            "spec": {"rules": [{"host": "a.test", "http": {"paths": paths}}]},
        }
    )
    await asyncio.sleep(SETTLE_S)
    service = await cluster.get("service/ingress-nginx-controller", namespace="ingress-nginx")
    network = cluster.network("shop")
    headers = [(b"Host", b"a.test"), (b"X_U", b"1"), *END_TO_END, *HOPS]
    request = Message(b"GET %s HTTP/1.1" % TARGET, headers)
    meta = {"name": "ingress-nginx-controller", "namespace": "ingress-nginx"}
    for enabled, expected in (("false", None), ("true", [b"1"])):
        data = {"enable-underscores-in-headers": enabled}
        await cluster.apply(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data}
        )
        await asyncio.sleep(SETTLE_S)
        async with listening(network, "0.0.0.0", 3000) as backend:
            backend.expect(Message(b"HTTP/1.1 200 OK", END_TO_END))
            connecting = network.open_connection(service["spec"]["clusterIP"], 80)
            reply = Message.parse(await exchange(connecting, request))
        received = Message.parse(backend.received[0])
        assert (received.start, received.by_name().get(b"x_u")) == (request.start, expected)
        for message in (received, reply):
            assert [each for each in message.headers if each[0].lower() == b"x-a"] == END_TO_END
