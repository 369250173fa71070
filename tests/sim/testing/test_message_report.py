"""The report lists the messages between pods, and recording them does not change a run."""

import asyncio
import contextlib
import re
import time
from collections.abc import Awaitable, Callable
from typing import Any

import aiohttp
import pytest
from aiohttp import web

import podwire
from podwire.emulator.net.addr import bracketed
from podwire.emulator.net.stack.netns import NetNs
from podwire.testing.report import begin
from podwire.testing.report.builder import sections

MESSAGES = "messages between pods"
TIMELINE = "recent events and fault timeline"
IPV6 = {"ip_family": "ipv6"}
Test = Callable[[podwire.Cluster], Awaitable[None]]


def report_of(test: Test, *, messages: bool = True, **options: Any) -> dict[str, str]:
    async def main() -> dict[str, str]:
        async with podwire.Cluster(time="virtual", nodes=2, **options) as cluster:
            await begin(cluster, messages=messages)
            await test(cluster)
            return await sections(cluster)

    found = podwire.run(main, time="virtual", seed=1)
    print(found.get(TIMELINE), found.get(MESSAGES), sep="\n\n")
    return found


def assert_in_order(text: str, *patterns: str) -> None:
    at = 0
    for pattern in patterns:
        found = re.compile(pattern).search(text, at)
        assert found, f"{pattern!r} is missing after {text[:at][-200:]!r}"
        at = found.end()


def store() -> web.Application:
    """A lease of one second, and a register that does not check it."""
    expires = 0.0

    async def lease(_: web.Request) -> web.Response:
        nonlocal expires
        if time.monotonic() < expires:
            raise web.HTTPConflict(text="held")
        expires = time.monotonic() + 1
        return web.Response(text="granted")

    async def write(_: web.Request) -> web.Response:
        return web.Response(status=204, headers={"Set-Cookie": "id=hunter2"})

    app = web.Application()
    app.router.add_post("/lease", lease)
    app.router.add_put("/owner", write)
    return app


async def overtake_a_lease(cluster: podwire.Cluster, cut: str = "[a, store]") -> None:
    headers = {"Authorization": "Bearer hunter2"}
    async with (
        cluster.serve(store, name="store", port=80, node="node-1"),
        cluster.session(pod="a", node="node-0", headers=headers) as a,
        cluster.session(pod="b", node="node-1") as b,
    ):
        await b.put("http://store/owner", data="nobody")  # while DNS is reachable
        await a.post("http://store/lease")
        async with cluster.schedule(f"- {{at: 250ms, for: 2s, cut: {cut}}}"):
            await asyncio.sleep(0.5)
            late = asyncio.ensure_future(a.put("http://store/owner", data="a"))
            await asyncio.sleep(0.01)
            while not (await b.post("http://store/lease")).ok:
                await asyncio.sleep(0.2)
            await b.put("http://store/owner", data="b")
            await late
        for number in range(40):
            await b.put("http://store/owner", data=f"healthy {number}")


def test_a_request_that_a_silent_reset_has_lost_is_listed_once() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.serve(store, name="store", port=80), cluster.session(pod="a") as a:
            await a.put("http://store/owner", data="first")
            await cluster.reset("a", "store", silent=True)
            with pytest.raises(TimeoutError):
                await a.put("http://store/owner", data="lost", timeout=aiohttp.ClientTimeout(3))

    text = report_of(test)[MESSAGES]
    assert text.count("PUT /owner lost") == 1
    assert_in_order(text, "== silent reset", r"lost\n +! dropped .*silently.*never delivered")


@pytest.mark.thorough("flannel-nodes", "calico-nodes")
@pytest.mark.parametrize(
    ("network", "cut"),
    [
        pytest.param("flannel", "[a, store]", id="flannel-pods"),
        pytest.param("flannel", "[node-0, node-1]", id="flannel-nodes"),
        pytest.param("calico", "[node-0, node-1]", id="calico-nodes"),
    ],
)
def test_a_late_write_overtakes_a_lease(network: str, cut: str) -> None:
    found = report_of(lambda cluster: overtake_a_lease(cluster, cut), network=network)
    assert_in_order(
        found[MESSAGES],
        r"[-+]0\.00\ds  a → store +POST /lease  ⇒ 200 OK granted",
        r"\+0\.000s  == schedule\(\) begins",
        r"\+0\.250s  == fault: .* is cut",
        r"\+0\.500s  a → store +PUT /owner a\n +! #1 dropped \(.* is cut\)",
        r"b → store +POST /lease  ⇒ 409 Conflict held  \(3 times",
        r"b → store +POST /lease  ⇒ 200 OK granted",
        r"b → store +PUT /owner b  ⇒ 204",
        r"== healed",
        r"a → store +PUT /owner a\n +! #1 delivered .* retransmissions; OVERTAKEN by 5 .* from b",
        r"\d+ of 96 messages omitted",
    )
    assert "+0.250s  fault: " in found[TIMELINE]
    assert "(+0.500s to " in found["dropped packets"]
    assert "hunter2" not in found[MESSAGES]
    assert "exits" not in found[MESSAGES]  # the teardown


def test_recording_changes_no_packet(monkeypatch: pytest.MonkeyPatch) -> None:
    runs: list[list[tuple[float, bytes]]] = []
    output = NetNs.output

    def logged(ns: NetNs, packet: bytes, *args: Any, **options: Any) -> Any:
        runs[-1].append((ns.kernel.clock(), packet))
        return output(ns, packet, *args, **options)

    monkeypatch.setattr(NetNs, "output", logged)
    for messages in (True, False):
        runs.append([])
        assert (MESSAGES in report_of(overtake_a_lease, messages=messages)) is messages
    assert len(runs[0]) > 100
    assert runs[0] == runs[1]


@pytest.mark.thorough("ipv6")
@pytest.mark.parametrize(
    ("options", "protocol"),
    [pytest.param({}, "ARP", id="ipv4"), pytest.param(IPV6, "neighbor discovery", id="ipv6")],
)
def test_a_short_cut_delays_all_that_waits_for_arp(options: dict[str, Any], protocol: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with (
            cluster.serve(store, name="store", port=80, node="node-0"),
            cluster.serve(store, name="other", port=80, node="node-0"),
            cluster.session(pod="a", node="node-0") as a,
        ):
            url, other_url = [await direct_url(cluster, name) for name in ("store", "other")]
            async with cluster.schedule("- {at: 0s, for: 10ms, cut: [store]}"):
                await asyncio.sleep(0.001)
                await a.put(other_url, data="unaffected")
                with pytest.raises(TimeoutError):
                    await a.put(url, timeout=aiohttp.ClientTimeout(0.5))
                await a.put(url, data="second")
                await asyncio.sleep(0.1)
                async with cluster.cut("a"):
                    lookup = asyncio.ensure_future(a.put("http://other/owner", data="by name"))
                    await asyncio.sleep(0.01)
                await lookup

    text = report_of(test, **options)[MESSAGES]
    waits = rf"waits for {protocol}, which was dropped \(default/store ↔ all others is cut\)"
    assert_in_order(
        text,
        r"a → other +PUT /owner unaffected  ⇒ 204",
        rf"connect to port 80\n +! #1 {waits}\n",
        r"connect to port 80\n +! #1 failed: the client stopped waiting",
        rf"connect to port 80\n +! {waits}; connected 0\.500s after it was sent",
        r"\+1\.00\ds  a → store +PUT /owner second",
        r"a → DNS +lookup of other succeeds after .*\n +! .*dropped \(default/a ↔ all others is",
    )
    assert text.count("connect to port") == 3
    assert "nothing listens" not in text


async def direct_url(cluster: podwire.Cluster, pod: str) -> str:
    """Return a URL that needs no DNS and no Service."""
    address = (await cluster.get(f"pod/{pod}"))["status"]["podIP"]
    return f"http://{bracketed(address)}/owner"


async def udp_server() -> None:
    loop = asyncio.get_running_loop()
    await loop.create_datagram_endpoint(asyncio.DatagramProtocol, local_addr=("0.0.0.0", 9000))
    await asyncio.Event().wait()


def test_freezes_crashes_datagrams_and_lookups() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        orders: asyncio.Queue[bytes] = asyncio.Queue()
        sink: asyncio.Future[str] = asyncio.Future()

        async def udp_client() -> None:
            transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
                asyncio.DatagramProtocol, remote_addr=(await sink, 9000)
            )
            while True:
                transport.sendto(await orders.get())

        async def send(data: bytes) -> None:
            orders.put_nowait(data)
            await asyncio.sleep(0.1)

        async with (
            cluster.serve(store, name="store", port=80, node="node-1"),
            cluster.serve(udp_server, name="sink", node="node-1"),
            cluster.serve(udp_client, name="source", node="node-0"),
            cluster.session(pod="a", node="node-0", timeout=aiohttp.ClientTimeout(1)) as a,
        ):
            sink.set_result((await cluster.get("pod/sink"))["status"]["podIP"])
            await a.put("http://store/owner", data="1")
            async with cluster.hang("store"):
                with pytest.raises(TimeoutError):
                    await a.put("http://store/owner", data="2")
            await asyncio.sleep(0.1)
            async with cluster.crash("store"):
                await asyncio.sleep(3)
                with pytest.raises(aiohttp.ClientConnectorError):
                    await a.put("http://store/owner", data="3")
            await cluster.wait("pod/store")
            await send(b"first\x1b[2J")
            async with cluster.cut("source", "sink"):
                await send(b"second")
            with contextlib.suppress(aiohttp.ClientError):
                await a.get("http://nowhere/")
            async with cluster.poweroff("node-1"):
                await asyncio.sleep(0.1)

    assert_in_order(
        report_of(test)[MESSAGES],
        r"a → store +PUT /owner 2\n +! #1 waits in the socket while store is frozen",
        r"a → store +closes the connection after 1\.000s without a reply",
        r"== healed",
        r"PUT /owner 2\n +! #1 readable 1\.00\ds after it was sent",
        r"== fault: .*store",
        r"== store exits with code 137",
        r"a → service/store +connect to port 80\n.*no ready endpoints.*connection refused",
        r"== store restarts",
        r"source → sink +UDP first\\x1b\[2J\n",
        r"source → sink +UDP second\n +! dropped \(.* is cut\); never delivered",
        r"a → DNS +lookup of nowhere fails",
        r"== store exits with code 255",
    )
