"""The four programs of DockerCoins: their responses, their logs and their combined throughput."""

from __future__ import annotations

import asyncio
import hashlib
import json
import re
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.workloads.registry import ImageNotFoundError
from tests.support.programs.image_pods import ImagePods, in_virtual_time
from tests.support.programs.small_redis import SmallRedis

if TYPE_CHECKING:
    from tests.support.programs.image_pods import ImagePod


async def speed(pods: ImagePods, webui: ImagePod, seconds: float) -> float:
    """Return the hashes per second between two responses of /json."""
    first = json.loads((await pods.ask(webui, "/json"))[1])
    await asyncio.sleep(seconds)
    last = json.loads((await pods.ask(webui, "/json"))[1])
    passed: float = last["now"] - first["now"]
    return (int(last["hashes"] or 0) - int(first["hashes"] or 0)) / passed


def test_rng_serves_one_request_at_a_time() -> None:
    async def scenario(pods: ImagePods) -> None:
        rng = pods.run("training/dockercoins-rng:1.0")
        began = pods.clock.time()
        answers = await asyncio.gather(*(pods.ask(rng, "/32") for _ in range(5)))
        assert pods.clock.time() - began == pytest.approx(0.5, abs=0.02)
        assert len({body for _, body in answers}) == 5
        assert {len(body) for _, body in answers} == {32}
        assert answers[0][0].lines[0] == "HTTP/1.0 200 OK"
        head, body = await pods.ask(rng, "/")
        assert body == b"RNG running on pod-3\n"
        assert head.get("Content-Type") == "text/html; charset=utf-8"
        for target in ("/x", "/-1", "/32/", "/%C2%B2"):
            head, _ = await pods.ask(rng, target)
            assert head.lines[0] == "HTTP/1.0 404 NOT FOUND"
        assert (await pods.ask(rng, "/99999999999"))[0].status == 500
        start, _, requests = rng.log.partition(" * Running on http://0.0.0.0:80/ (Press CTRL+C to")
        assert start.startswith(' * Serving Flask app "rng" (lazy loading)\n')
        line = r'10\.2\.59\.2 - - \[09/May/2018 13:58:4\d\] "GET /32 HTTP/1\.1" 200 -\n'
        assert len(re.findall(line, requests)) == 5

    in_virtual_time(scenario)


def test_hasher_serves_many_requests_at_a_time() -> None:
    async def scenario(pods: ImagePods) -> None:
        hasher = pods.run("dockercoins/hasher:v0.1")
        began = pods.clock.time()
        answers = await asyncio.gather(
            *(pods.ask(hasher, "/", "POST", bytes([each])) for each in range(5))
        )
        assert pods.clock.time() - began == pytest.approx(0.1, abs=0.02)
        assert answers[4][1].decode() == hashlib.sha256(b"\4").hexdigest()
        assert answers[4][0].get("Content-Type") == "text/plain"
        assert (await pods.ask(hasher, "/"))[1] == b"HASHER running on pod-3\n"
        assert (await pods.ask(hasher, "/x"))[0].status == 404
        assert re.search(r'13:58:42 \+0000\] "POST / HTTP/1\.1" 200 64 0\.1\d\d\d\n', hasher.log)

    in_virtual_time(scenario)


@pytest.mark.slow
def test_more_workers_increase_throughput_until_rng_is_saturated() -> None:
    async def scenario(pods: ImagePods) -> None:
        redis = SmallRedis()
        await redis.start(pods.client)
        pods.services = {
            "redis": ["10.2.59.2"],
            "rng": [pods.run("dockercoins/rng:v0.1").ip],
            "hasher": [pods.run("dockercoins/hasher:v0.1").ip],
        }
        webui = pods.run("dockercoins/webui:v0.1")
        first = pods.run("dockercoins/worker:v0.1")
        assert 3 <= await speed(pods, webui, 12.5) <= 3.4
        assert "INFO:__main__:0 units of work done, updating hash counter\n" in first.log
        assert "INFO:__main__:4 units of work done, updating hash counter\n" in first.log
        for _ in range(9):
            pods.run("dockercoins/worker:v0.1")
        # A worker reports what it did in the second before: one unit or two.
        assert await speed(pods, webui, 5) == pytest.approx(10, abs=1.3)
        pods.services["rng"].append(pods.run("dockercoins/rng:v0.1").ip)
        await asyncio.sleep(2)
        assert await speed(pods, webui, 4) == pytest.approx(19, abs=2)

        coins = re.findall("Coin found: (0[0-9a-f]{7})", first.log)
        assert coins
        assert len(redis.wallet) >= len(coins)
        for name, data in redis.wallet.items():
            assert hashlib.sha256(data).hexdigest().encode() == name

    in_virtual_time(scenario)


@pytest.mark.slow
def test_worker_waits_for_its_services() -> None:
    async def scenario(pods: ImagePods) -> None:
        worker = pods.run("training/dockercoins-worker:1.0")
        waits = "ERROR:__main__:Waiting 10s and restarting.\n"
        await pods.until(lambda: waits in worker.log)
        assert "INFO:__main__:0 units of work done" in worker.log
        assert "socket.gaierror: [Errno -2] Name does not resolve\n" in worker.log
        assert "Error -2 connecting to redis:6379. Name does not resolve.\n" in worker.log
        pods.services["redis"] = ["10.2.59.2"]
        refused = "Error 111 connecting to redis:6379. Connection refused.\n"
        await pods.until(lambda: refused in worker.log)

        redis = SmallRedis()
        await redis.start(pods.client)
        missing = "HTTPConnectionPool(host='{}', port=80): Max retries exceeded with url: {} "
        await pods.until(lambda: missing.format("rng", "/32") in worker.log)
        pods.services["rng"] = [pods.run("training/dockercoins-rng:1.0").ip]
        await pods.until(lambda: missing.format("hasher", "/") in worker.log)
        pods.services["hasher"] = [pods.run("training/dockercoins-hasher:1.0").ip]
        began = pods.clock.time()
        await pods.until(lambda: "4 units of work done" in worker.log)
        assert pods.clock.time() - began < 12
        assert worker.log.count(waits) == 4
        assert await worker.stop() == 0

    in_virtual_time(scenario)


@pytest.mark.slow
def test_a_new_redis_is_found_by_worker_and_page() -> None:
    async def scenario(pods: ImagePods) -> None:
        first, second = SmallRedis(), SmallRedis()
        await first.start(pods.client)
        pods.services = {
            "redis": ["10.2.59.2"],
            "rng": [pods.run("dockercoins/rng").ip],
            "hasher": [pods.run("dockercoins/hasher").ip],
        }
        worker, webui = pods.run("dockercoins/worker"), pods.run("dockercoins/webui")
        await pods.until(lambda: int(first.values.get(b"hashes", b"0")) > 8)
        first.stop()
        await pods.until(lambda: "connecting to redis:6379. Connection refused." in worker.log)
        asking = asyncio.ensure_future(pods.ask(webui, "/json"))
        await asyncio.sleep(60)
        assert not asking.done()
        assert "Redis error" in webui.log
        await second.start(pods.client)
        began = pods.clock.time()
        _, body = await asking
        assert pods.clock.time() - began <= 5.1
        assert json.loads(body)["coins"] == len(second.wallet)
        await pods.until(lambda: int(second.values.get(b"hashes", b"0")) > 8)
        assert pods.clock.time() - began < 15

    in_virtual_time(scenario)


def test_webui_has_a_page() -> None:
    async def scenario(pods: ImagePods) -> None:
        webui = pods.run("training/dockercoins-webui:1.0")
        head, _ = await pods.ask(webui, "/")
        assert (head.status, head.get("Location")) == (302, "/index.html")
        head, page = await pods.ask(webui, "/index.html")
        assert head.get("Content-Type").startswith("text/html")
        assert b"<title>DockerCoin Miner WebUI</title>" in page
        assert b"http" not in page, "the page needs nothing from elsewhere"
        assert (await pods.ask(webui, "/<x>"))[0].status == 404
        assert (await pods.ask(webui, "/../etc/passwd"))[0].status == 404
        redis = SmallRedis()
        await redis.start(pods.client)
        pods.services["redis"] = ["10.2.59.2"]
        head, body = await pods.ask(webui, "/json")
        assert re.fullmatch(rb'\{"coins":0,"hashes":null,"now":1525874\d+\.\d+\}', body)
        redis.values[b"hashes"] = b"12"
        assert json.loads((await pods.ask(webui, "/json"))[1])["hashes"] == "12"
        assert webui.log.startswith("WEBUI running on port 80\n")
        assert "getaddrinfo ENOTFOUND redis redis:6379" in webui.log

    in_virtual_time(scenario)


def test_a_tag_that_was_never_built_cannot_be_pulled() -> None:
    registry = default_registry()
    assert registry.resolve("dockercoins/worker:v0.2").image.libc == "musl"
    with pytest.raises(ImageNotFoundError):
        registry.resolve("dockercoins/worker:v0.3")
