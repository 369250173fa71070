"""Example applications whose work takes more than one request."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import aiohttp

from podwire.emulator.net.aio.stack_http import StackConnector
from podwire.emulator.userland.images.table import default_registry
from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    from tests.support.programs.image_pods import ImagePods


def test_echo_server_sends_messages_back() -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = pods.run("jmalloc/echo-server")
        connector = StackConnector(pods.client)
        async with (
            aiohttp.ClientSession(connector=connector) as session,
            session.ws_connect(f"http://{pod.ip}:8080/x") as socket,
        ):
            assert await socket.receive_str() == "Request served by pod-3"
            await socket.send_str("hello")
            assert await socket.receive_str() == "hello"
            await socket.send_bytes(b"\0\1")
            assert await socket.receive_bytes() == b"\0\1"
        await pods.until(lambda: "close 1000" in pod.log)
        assert "| txt | hello\n" in pod.log
        assert "| bin | 2 byte(s)\n" in pod.log

    in_virtual_time(scenario)


def test_kuard_drains_a_queue_and_exits() -> None:
    async def scenario(pods: ImagePods) -> None:
        queue = pods.run("gcr.io/kuar-demo/kuard-amd64:blue")
        pods.services["queue"] = [queue.ip]
        base = "/memq/server/queues/keygen"
        await pods.until(lambda: "Serving" in queue.log)
        await pods.ask(queue, base, "PUT", port=8080)
        for number in range(3):
            await pods.ask(queue, f"{base}/enqueue", "POST", str(number).encode(), port=8080)
        worker = pods.run(
            "gcr.io/kuar-demo/kuard-amd64:blue",
            *("/kuard", "--keygen-enable", "--keygen-exit-on-complete"),
            *("--keygen-memq-server=http://queue:8080/memq/server", "--keygen-memq-queue=keygen"),
        )
        assert await worker.ended() == 0
        assert worker.log.count("Item done: SHA256:") == 3
        _, body = await pods.ask(queue, "/memq/server/stats", port=8080)
        (stats,) = json.loads(body)["queues"]
        assert (stats["depth"], stats["dequeued"]) == (0, 3)

    in_virtual_time(scenario)


def test_kuard_takes_other_work_while_it_runs() -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = pods.run("gcr.io/kuar-demo/kuard-amd64:blue", "/kuard")
        config = {"enable": True, "numToGen": 1, "exitOnComplete": True, "exitCode": 7}
        await pods.until(lambda: "Serving" in pod.log)
        await pods.ask(pod, "/keygen", "PUT", json.dumps(config).encode(), port=8080)
        assert await pod.ended() == 7
        assert "(ID 0 1/1) Item done" in pod.log

    in_virtual_time(scenario)


def test_httpd_passes_requests_on() -> None:
    path = "/usr/local/apache2/conf/httpd.conf"
    config = default_registry().resolve("httpd").image.files[path].data.decode()
    config = config.replace("#LoadModule proxy", "LoadModule proxy")
    config += (
        "ProxyPass /api http://web:8080\nProxyPassReverse /api http://web:8080\n"
        "ProxyPass /gone http://gone/\nProxyPass /closed http://web:81\n"
    )

    async def scenario(pods: ImagePods) -> None:
        pods.services["web"] = [pods.run("jmalloc/echo-server").ip]
        pods.mounted = {path: (config.encode(), 0.0)}
        pod = pods.run("httpd")
        await pods.until(lambda: "resuming" in pod.log)
        head, body = await pods.ask(pod, "/api/a?b=c", "POST", b"hello")
        assert (head.status, head.get("Server")) == (200, "Apache/2.4.66 (Unix)")
        assert b"HTTP/1.1 POST /a?b=c\n\nHost: web:8080\n" in body
        assert f"X-Forwarded-For: {pods.client_ip}\n".encode() in body
        assert body.endswith(b"\n\nhello")
        assert (await pods.ask(pod, "/gone"))[0].status == 503
        assert (await pods.ask(pod, "/closed/x"))[0].status == 503
        assert "AH00957: http: attempt to connect to web:81 failed" in pod.log

    in_virtual_time(scenario)


def test_kuard_rejects_settings_of_the_wrong_type_and_keeps_running() -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = pods.run("gcr.io/kuar-demo/kuard-amd64:blue")
        await pods.until(lambda: "Serving" in pod.log)
        wrong = json.dumps({"enable": True, "numToGen": "3"}).encode()
        head, body = await pods.ask(pod, "/keygen", "PUT", wrong, port=8080)
        text = 'json: cannot unmarshal numToGen: "3" is not of type int'
        assert (head.status, body.decode().strip()) == (400, text)
        head, _ = await pods.ask(pod, "/ready/api", "PUT", b'{"failNext": []}', port=8080)
        assert head.status == 400
        right = json.dumps({"enable": True, "numToGen": 3}).encode()
        await pods.ask(pod, "/keygen", "PUT", right, port=8080)
        await pods.until(lambda: "3/3) Item done" in pod.log)

    in_virtual_time(scenario)
