"""Traffic of the Python API: plain, under faults, and through each pod network and proxy."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from tests.bench.features.model import Feature, Peer
from tests.bench.features.stages import (
    CALICO,
    LOOPBACK,
    PROXIES,
    REAL,
    VIRTUAL,
    on_both_clocks,
    virtual_cluster,
)
from tests.support.builders import service
from tests.support.reach.manifests import obj

if TYPE_CHECKING:
    from tests.bench.features.model import Bench

FAULTS: Final[dict[str, dict[str, Any]]] = {
    "delay": {"delay": "3ms"},
    "loss": {"loss": 0.5},
    "rate": {"rate": "400mbit"},
}
LINKS: Final = {"pods": ("client", "store"), "nodes": ("node-1", "node-0")}
OTHER_NETWORKS: Final = (
    CALICO,
    virtual_cluster("gossip", network="gossip"),
    virtual_cluster("weave", network="weave"),
    virtual_cluster("ipv6", ip_family="ipv6"),
    virtual_cluster("racks", network="calico", racks=2),
)


async def get(bench: Bench, host: str, size: int = 300, **headers: str) -> None:
    """Fetch a response of the stage's server."""
    async with bench.http.get(f"http://{host}/?bytes={size}", headers=headers) as response:
        assert len(await response.read()) == size, response


async def requests(bench: Bench, count: int, host: str = "", **headers: str) -> None:
    """Send requests one after the other."""
    with bench.timed():
        for _ in range(count):
            await get(bench, host or bench.host, **headers)


async def _concurrent(bench: Bench, count: int) -> None:
    with bench.timed():
        await asyncio.gather(*(get(bench, bench.host) for _ in range(count)))


async def _download(bench: Bench, size_kb: int) -> None:
    with bench.timed():
        await get(bench, bench.host, 1000 * size_kb, Connection="close")


async def _upload(bench: Bench, size_kb: int) -> None:
    async def body() -> Any:
        for start in range(0, size_kb, 100):
            yield bytes(1000 * min(100, size_kb - start))

    with bench.timed():
        async with bench.http.post(f"http://{bench.host}/", data=body()) as response:
            assert await response.json() == 1000 * size_kb


async def _messages(bench: Bench, count: int) -> None:
    async with bench.http.ws_connect(f"http://{bench.host}/echo") as socket:
        with bench.timed():
            for number in range(count):
                await socket.send_str(str(number))
                assert await socket.receive_str() == str(number)


async def _impaired(link: str, fault: str, bench: Bench, size_kb: int) -> None:
    async with bench.cluster.impair(*LINKS[link], **FAULTS[fault], may_miss=size_kb == 1):
        await _download(bench, size_kb)


async def _beside_a_fault(bench: Bench, size_kb: int) -> None:
    async with bench.cluster.impair("tools", "spare", delay="40ms", may_miss=True):
        await _download(bench, size_kb)


async def _captured(bench: Bench, count: int) -> None:
    async with bench.cluster.capture("node-1") as packets:
        await requests(bench, count)
        await bench.cluster.until(lambda: len(packets) >= count)


async def _through_a_url(bench: Bench, count: int) -> None:
    url = await bench.cluster.url("store")
    async with aiohttp.ClientSession() as http:
        with bench.timed():
            for _ in range(count):
                async with http.get(url) as response:
                    assert await response.read()


async def _through(manifests: list[dict[str, Any]], bench: Bench, count: int) -> None:
    """Send requests to the address in the status of the first manifest."""
    await bench.cluster.apply(manifests)
    name = f"{manifests[0]['kind'].lower()}/front"
    await asyncio.sleep(30)  # in virtual time, until the proxy is ready
    status = (await bench.cluster.get(name))["status"]
    (address,) = status.get("addresses") or status["loadBalancer"]["ingress"]
    await requests(bench, count, address.get("ip") or address["value"])


_GATEWAY_API: Final = "gateway.networking.k8s.io/v1"
_BACKEND: Final = {"service": {"name": "store", "port": {"number": 80}}}
_LISTENERS: Final = [{"name": "http", "port": 80, "protocol": "HTTP"}]
_GATEWAY: Final = {"gatewayClassName": "podwire", "listeners": _LISTENERS}
_RULES: Final = [{"backendRefs": [{"name": "store", "port": 80}]}]
_ROUTE: Final = {"parentRefs": [{"name": "front"}], "rules": _RULES}
FRONTS: Final = {
    "LoadBalancer": partial(_through, [service("front", "store", type="LoadBalancer")]),
    "Ingress": partial(
        _through,
        [obj("networking.k8s.io/v1", "Ingress", "front", spec={"defaultBackend": _BACKEND})],
    ),
    "Gateway": partial(
        _through,
        [
            obj(_GATEWAY_API, "Gateway", "front", spec=_GATEWAY),
            obj(_GATEWAY_API, "HTTPRoute", "front", spec=_ROUTE),
        ],
    ),
}

AIOHTTP: Final = Peer("loopback", stage=LOOPBACK)
NO_FAULT: Final = Peer("no fault", _download)
NO_CAPTURE: Final = Peer("no capture", requests)
FLANNEL: Final = Peer("flannel", stage=VIRTUAL)
_connections: Final = partial(requests, Connection="close")

FEATURES: Final = [
    *on_both_clocks("requests", "`session`, requests", 30, requests, AIOHTTP),
    *on_both_clocks("connections", "`session`, new connections", 6, _connections, AIOHTTP),
    *on_both_clocks("concurrent", "`session`, concurrent requests", 10, _concurrent, AIOHTTP),
    *on_both_clocks("websocket", "WebSocket messages", 50, _messages, AIOHTTP),
    *on_both_clocks("download", "Download, kB", 3000, _download, AIOHTTP),
    *on_both_clocks("upload", "Upload, kB", 3000, _upload, AIOHTTP),
    *(
        feature
        for link in LINKS
        for fault in FAULTS
        for feature in on_both_clocks(
            f"{fault}.{link}",
            f"Download with `{fault}` between {link}, kB",
            600,
            partial(_impaired, link, fault),
            NO_FAULT,
        )
    ),
    *on_both_clocks("beside", "Download beside a fault, kB", 2000, _beside_a_fault, NO_FAULT),
    *on_both_clocks("capture", "`capture`, requests", 20, _captured, NO_CAPTURE),
    Feature(
        "real.url",
        "`url`, requests",
        50,
        _through_a_url,
        REAL,
        Peer("loopback", requests, LOOPBACK),
    ),
    *(
        Feature(
            f"virtual.{kind.lower()}",
            f"{kind}, requests",
            10,
            job,
            PROXIES,
            Peer("a ClusterIP", requests),
        )
        for kind, job in FRONTS.items()
    ),
    *(
        Feature(f"virtual.{name}.{stage.name}", what, size, job, stage, FLANNEL)
        for stage in OTHER_NETWORKS
        for name, what, size, job in (
            ("connections", "New connections", 5, _connections),
            ("download", "Download, kB", 2000, _download),
        )
    ),
]
