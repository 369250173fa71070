"""Served code as a worker or a workload, with SIGTERM and an in-cluster configuration."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import os
import signal
import socket
import socketserver
import sqlite3
import ssl
import sys
import threading
import time
import warnings
from pathlib import Path
from typing import TYPE_CHECKING, Any

import dns.asyncresolver
import dns.resolver
import pytest
from aiohttp import web

import podwire
from podwire import ApiError, Cluster, PodwireError, UsageError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.workloads.in_cluster import ACCOUNT
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator

    Check = Callable[[Cluster], Awaitable[None]]
    Run = Callable[[Check], None]

pytestmark = pytest.mark.e2e

EXITED = "jsonpath={.status.containerStatuses[0].lastState.terminated.exitCode}"


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    cluster = Cluster(nodes=2).start()
    yield cluster
    cluster.stop()


def simulate(check: Check, **settings: Any) -> None:
    async def main() -> None:
        async with Cluster(nodes=2, time="virtual", **settings) as cluster:
            await check(cluster)

    podwire.run(main, time="virtual", seed=1)


@pytest.fixture(params=["real", "virtual"])
def run(request: pytest.FixtureRequest) -> Run:
    if request.param == "virtual":
        return simulate
    cluster = request.getfixturevalue("running")
    return lambda check: podwire.run(lambda: check(cluster))


async def forever() -> None:
    await asyncio.Event().wait()


async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(socket.gethostname().encode())
    writer.close()


@pytest.mark.parametrize("is_blocking", [False, True])
def test_a_worker_restarts_when_it_returns_or_raises(is_blocking: bool) -> None:
    runs: list[str | None] = []

    def end() -> None:
        runs.append(podwire.current_pod())
        if len(runs) == 2:
            raise RuntimeError("no queue")

    async def worker() -> None:
        await asyncio.sleep(5 if len(runs) < 2 else 9999)
        end()

    def blocking() -> None:
        time.sleep(5 if len(runs) < 2 else 9999)
        end()

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(blocking if is_blocking else worker, name="worker"):
            await cluster.wait("pod/worker", f"{EXITED}=0")
            await cluster.wait("pod/worker", f"{EXITED}=1")
            await cluster.wait("pod/worker", timeout=60)
            assert "RuntimeError: no queue" in await cluster.logs("worker", previous=True)
        assert runs == ["worker"] * 2

    simulate(check)


def test_mistakes_in_a_main_function_are_reported() -> None:
    async def failing() -> None:
        raise KeyError("QUEUE")

    async def local() -> None:
        await (await asyncio.start_server(greet, "127.0.0.1", 80)).serve_forever()

    async def public() -> None:
        await (await asyncio.start_server(greet, "0.0.0.0", 80)).serve_forever()

    async def both() -> Any:
        await asyncio.start_server(greet, "0.0.0.0", 80)
        return greet

    async def check(cluster: Cluster) -> None:
        tls, waiting = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), forever()
        wrong: list[tuple[Any, dict[str, Any], type[Exception], str]] = [
            (failing, {}, KeyError, "QUEUE"),
            (lambda: None, {}, PodwireError, "exited with code 0 while it started"),
            (greet, {}, UsageError, "pass port="),
            (web.Application, {}, UsageError, "pass port="),
            (both, {"port": 80}, UsageError, "pass port="),
            (local, {"port": 80}, TimeoutError, "port 80 at 127.0.0.1.*omit port="),
            (lambda: time.sleep(99999), {"port": 80}, UsageError, "does not return"),
            (forever, {"port": 80, "startup_timeout": 5}, TimeoutError, "within 5 s.*no port"),
            (forever, {"port": 80, "startup_timeout": 400}, TimeoutError, "within 400 s"),
            (forever, {"port": 80, "startup_timeout": 0}, UsageError, "startup_timeout must be"),
            (lambda: asyncio.Runner().run(waiting), {"port": 80}, RuntimeError, "web.run_app"),
            (public, {"port": 80, "tls": tls}, UsageError, "tls="),
            (forever, {"kind": "Job"}, UsageError, "kind must be"),
            (forever, {"grace_period": 0.5}, UsageError, "grace_period must be"),
            (forever, {"pre_stop": 31}, UsageError, "pre_stop must not exceed"),
            (web.Application(), {"port": 80, "kind": "Deployment"}, UsageError, "pass a function"),
            (lambda: signal.alarm(1), {}, UsageError, "SIGALRM"),
        ]
        for program, options, error, message in wrong:
            with pytest.raises(error, match=message):
                async with cluster.serve(program, name="app", **options):
                    pass
        waiting.close()

    simulate(check)


def test_a_factory_may_wait_for_longer_than_an_eviction(caplog: pytest.LogCaptureFixture) -> None:
    async def create_app() -> Any:
        await asyncio.sleep(360)
        return greet

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(create_app, name="app", port=80):
            assert "neither returned an application nor listened" in caplog.text

    simulate(check)


def test_signals_follow_pre_stop_and_stay_in_their_pod() -> None:
    received: list[tuple[str | None, int]] = []

    async def worker() -> None:
        def note(*_: object) -> None:
            received.append((podwire.current_pod(), round(time.monotonic())))

        os.kill(os.getpid(), signal.SIGTERM)
        signal.raise_signal(signal.SIGKILL)
        assert signal.signal(signal.SIGTERM, note) is signal.SIG_DFL
        await forever()

    async def check(cluster: Cluster) -> None:
        own = signal.getsignal(signal.SIGTERM)
        async with cluster.serve(worker, name="w", replicas=2, pre_stop=5, grace_period=20):
            assert signal.getsignal(signal.SIGTERM) is own
            await asyncio.sleep((began := int(time.monotonic()) + 1) - time.monotonic())
            await cluster.delete("pod/w-1")
            await cluster.wait("pod/w-1", "delete")
            assert (received, round(time.monotonic())) == ([("w-1", began + 5)], began + 20)
        assert received[1:] == [("w-0", began + 20)]

    simulate(check)


@pytest.mark.thorough("real-asgi", "real-wsgi")
@pytest.mark.parametrize("interface", ["aiohttp", "asgi", "wsgi"])
def test_an_application_finishes_its_requests_after_sigterm(run: Run, interface: str) -> None:
    events: list[str] = []
    body = b"x" * 300_000

    async def respond() -> bytes:
        events.append("request")
        await until(lambda: "refused" in events)
        await asyncio.sleep(0.7)  # longer than the end of a serve block allows
        return body

    async def handle(_: web.Request) -> web.Response:
        return web.Response(body=await respond())

    async def cleanup(_: object) -> None:
        events.append("shutdown")

    async def asgi(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "lifespan":
            await send({"type": f"{(await receive())['type']}.complete"})
            await cleanup(message := await receive())
            await send({"type": f"{message['type']}.complete"})
        else:
            await send({"type": "http.response.start", "status": 200})
            await send({"type": "http.response.body", "body": await respond()})

    def wsgi(environ: Any, start_response: Any) -> list[bytes]:
        events.append("request")
        while "refused" not in events:
            time.sleep(0.7)
        start_response("200 OK", [])
        return [body]

    async def check(cluster: Cluster) -> None:
        app = web.Application()
        app.router.add_get("/", handle)
        app.on_cleanup.append(cleanup)
        program: Any = {"aiohttp": app, "asgi": asgi, "wsgi": wsgi}[interface]
        async with (
            cluster.serve(program, name="app", port=80, grace_period=300),
            cluster.session() as http,
        ):
            address = (await cluster.get("pod/app"))["status"]["podIP"]
            request = asyncio.ensure_future(http.get("http://app/"))
            await cluster.until(lambda: events, timeout=60)
            await cluster.delete("pod/app")
            with contextlib.suppress(ConnectionRefusedError):
                async with asyncio.timeout(60):
                    while True:
                        # A listener that closes resets the connections in its backlog.
                        with contextlib.suppress(ConnectionResetError):
                            _, writer = await cluster.network("client").open_connection(address, 80)
                            writer.close()
                        await asyncio.sleep(0.1)
            events.append("refused")
            assert await (await request).read() == body
            await cluster.wait("pod/app", "delete", timeout=60)
            assert events[2:] == ([] if interface == "wsgi" else ["shutdown"])

    run(check)


def test_a_client_completes_the_closing_handshake_of_a_terminated_server(run: Run) -> None:
    async def asgi(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] == "websocket"
        await receive()
        await send({"type": "websocket.accept"})
        await receive()

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(asgi, name="app", port=80), cluster.session() as http:
            websocket = await http.ws_connect("http://app/")
            message, _ = await asyncio.gather(websocket.receive(), cluster.delete("pod/app"))
            assert message.data == websocket.close_code == 1012

    run(check)


def test_asgi_finishes_uploads_and_closes_websockets_after_sigterm() -> None:
    async def asgi(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] != "lifespan"
        data, message = b"", await receive()
        if scope["type"] == "websocket":
            await send({"type": "websocket.accept"})
            assert (await receive())["code"] == 1012
            return
        while message["more_body"]:
            data, message = data + message["body"], await receive()
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": data + message["body"]})

    async def check(cluster: Cluster) -> None:
        async def upload() -> AsyncGenerator[bytes]:
            yield b"before "
            await asyncio.sleep(1)
            await cluster.delete("pod/app")
            assert (await websocket.receive()).data == 1012
            yield b"after"

        async with cluster.serve(asgi, name="app", port=80), cluster.session() as http:
            websocket = await http.ws_connect("http://app/")
            assert await (await http.post("http://app/", data=upload())).text() == "before after"
            await cluster.wait("pod/app", "delete", timeout=5)

    simulate(check)


def test_a_rolling_restart_replaces_the_instances_of_a_deployment(run: Run) -> None:
    started: list[str] = []
    stopped: list[str] = []

    async def name(_: web.Request) -> web.Response:
        return web.Response(text=os.environ["HOSTNAME"])

    async def main() -> None:
        app = web.Application()
        app.router.add_get("/", name)
        runner = web.AppRunner(app, handle_signals=True)
        await runner.setup()
        await web.TCPSite(runner, port=80).start()
        started.append(socket.gethostname())
        try:
            await forever()
        finally:
            await runner.cleanup()
            await asyncio.get_running_loop().getaddrinfo("web", 80)  # it still has its network
            stopped.append(socket.gethostname())

    async def check(cluster: Cluster) -> None:
        async with (
            cluster.serve(main, name="web", port=80, replicas=2, kind="Deployment"),
            cluster.session() as http,
        ):
            assert await (await http.get("http://web/")).text() in started
            restart = await cluster.exec("node-0", "kubectl", "rollout", "restart", "deploy/web")
            assert restart.exit_code == 0, restart
            await cluster.until(lambda: len(stopped) == 2 == len(cluster._served), timeout=60)
            assert sorted(stopped) == sorted(started[:2])
            assert await (await http.get("http://web/")).text() in started[2:]
        assert (sorted(stopped), len({*started}), cluster._served) == (sorted(started), 4, {})

    run(check)


def test_the_pods_of_a_stateful_set_have_names_and_are_replaced(run: Run) -> None:
    greetings: list[tuple[str, str]] = []

    async def member() -> None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, (stop := asyncio.Event()).set)
        own = socket.gethostname()
        await asyncio.start_server(greet, port=7000)
        while True:
            with contextlib.suppress(ConnectionError):
                peer = f"raft-{1 - int(own[-1])}.raft"
                reader, writer = await asyncio.open_connection(peer, 7000)
                greetings.append((own, (await reader.read()).decode()))
                writer.close()
                break
            await asyncio.sleep(0.05)
        await stop.wait()

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(member, name="raft", replicas=2, kind="StatefulSet"):
            await cluster.until(lambda: len(greetings) == 2, timeout=60)
            assert sorted(greetings) == [("raft-0", "raft-1"), ("raft-1", "raft-0")]
            greetings.clear()
            await cluster.delete("pod/raft-0")
            await cluster.until(lambda: greetings, timeout=60)
            assert greetings == [("raft-0", "raft-1")]
        assert not (
            await cluster._api.client.list(PODS, "default", label_selector="app=raft")
        ).items

    run(check)


def test_a_deleted_pod_runs_until_its_node_learns_of_it() -> None:
    ticks: dict[str, float] = {}

    async def member() -> None:
        address = socket.gethostbyname(socket.gethostname())
        asyncio.get_running_loop().add_signal_handler(
            signal.SIGTERM, asyncio.get_running_loop().stop
        )
        while True:
            with contextlib.closing(await asyncio.start_server(greet, address, 0)):
                ticks[address] = time.monotonic()
            await asyncio.sleep(1)

    async def check(cluster: Cluster) -> None:
        def running() -> int:
            return sum(time.monotonic() - each < 2 for each in ticks.values())

        async with cluster.serve(member, name="db", kind="StatefulSet"):
            node = (await cluster.get("pod/db-0"))["spec"]["nodeName"]
            await cluster.exec(node, "kubectl", "cordon", node)
            async with cluster.hang(f"{node}/kubelet"):
                await cluster._api.client.delete(PODS, "default", "db-0", grace_period_s=0)
                await asyncio.sleep(10)
                assert (running(), len(cluster._served)) == (2, 2)
            await asyncio.sleep(10)
            assert (running(), len(cluster._served)) == (1, 1)

    simulate(check)


def read_account(name: str) -> str | None:
    return Path(ACCOUNT, name).read_text() if os.path.isdir(ACCOUNT) else None


def test_each_pod_has_its_own_in_cluster_configuration(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    import kr8s.asyncio
    from kubernetes_asyncio import client, config

    monkeypatch.delenv("KUBECONFIG", raising=False)
    tokens: list[str | None] = []
    users: dict[str, str] = {}

    async def operator() -> None:
        assert client.Configuration.get_default() is not None
        config.load_incluster_config()
        tokens.append(token := read_account("token"))
        await until(lambda: len(tokens) == 2)
        async with client.ApiClient() as api:
            assert api.configuration.api_key == {"BearerToken": f"Bearer {token}"}
            review = client.V1SelfSubjectReview()
            found: Any = await client.AuthenticationV1Api(api).create_self_subject_review(review)
        pod = await kr8s.asyncio.objects.Pod.get(dict(os.environ)["HOSTNAME"])
        users[pod.name] = found.status.user_info.username
        await forever()

    def seen_by_the_test() -> object:
        default = client.Configuration.get_default_copy()
        return os.getenv("KUBERNETES_SERVICE_HOST"), read_account("token"), default.api_key

    async def check(cluster: Cluster) -> None:
        before = seen_by_the_test()
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "op"}}
        await cluster.apply(account)
        await cluster.apply(
            {
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "RoleBinding",
                "metadata": {"name": "op"},
                "roleRef": {"kind": "ClusterRole", "name": "view"},
                "subjects": [{"kind": "ServiceAccount", "name": "op", "namespace": "default"}],
            }
        )
        async with cluster.serve(operator, name="op", replicas=2, service_account="op"):
            await cluster.until(lambda: len(users) == 2, timeout=60)
            assert seen_by_the_test() == before
        assert users == dict.fromkeys(("op-0", "op-1"), "system:serviceaccount:default:op")
        assert tokens[0] != tokens[1]

    run(check)


@pytest.mark.parametrize(
    ("handler", "wait", "code"),
    [
        (lambda *_: sys.exit(3), lambda: time.sleep(9999), 3),
        (signal.default_int_handler, lambda: time.sleep(9999), 130),
        (lambda *_: sys.exit(4), lambda: threading.Event().wait(9), 4),
    ],
)
def test_the_exception_of_a_signal_handler_reaches_a_blocking_worker(
    run: Run, handler: Any, wait: Callable[[], object], code: int
) -> None:
    seen: list[str] = []

    def main() -> None:
        signal.signal(signal.SIGTERM, handler)
        try:
            seen.append("started")
            wait()
        finally:
            seen.append("finally")

    async def check(cluster: Cluster) -> None:
        finalizers = functools.partial(cluster._api.client.patch, PODS, "default", "worker")
        async with cluster.serve(main, name="worker"):
            await cluster.until(lambda: seen, timeout=60)
            await finalizers({"metadata": {"finalizers": ["example.com/exit-code"]}})
            await cluster.delete("pod/worker")
            exited = "jsonpath={.status.containerStatuses[0].state.terminated.exitCode}"
            await cluster.wait("pod/worker", f"{exited}={code}", timeout=60)
            await finalizers({"metadata": {"finalizers": []}})
            # In real time, nothing can interrupt an Event.
            assert seen == ["started", "finally"] or (code == 4 and run is not simulate)

    run(check)


@pytest.mark.parametrize("in_thread", [False, True])
def test_a_crash_loses_buffered_writes_and_ends_transactions(
    run: Run, tmp_path: Path, in_thread: bool
) -> None:
    kept: list[Any] = []

    def write() -> None:
        database = sqlite3.connect(tmp_path / "db", timeout=30, isolation_level=None)
        database.execute("create table if not exists t(x)")
        database.execute("begin immediate")
        database.execute("insert into t values (1)")
        log = (tmp_path / "log").open("a")
        log.write("flushed,")
        log.flush()
        log.write("buffered,")
        kept.append((database, log, database.execute("select count(*) from t").fetchone()))

    def blocking() -> None:
        write()
        time.sleep(9999)

    async def main() -> None:
        write()
        await forever()

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(blocking if in_thread else main, name="writer"):
            await cluster.until(lambda: kept, timeout=60)
            async with cluster.crash("pod/writer"):
                pass
            await cluster.until(lambda: len(kept) == 2, timeout=60)

    run(check)
    with warnings.catch_warnings(action="ignore", category=ResourceWarning):
        rows = [kept.pop()[2] for _ in range(2)]  # only its thread could close a connection
        gc.collect()
    assert rows == [(1,), (1,)]
    assert (tmp_path / "log").read_text() == "flushed,flushed,buffered,"


def test_a_worker_can_run_its_own_event_loop_in_virtual_time() -> None:
    replies: list[tuple[int, bytes]] = []

    async def poll() -> None:
        began_at = time.monotonic()
        for _ in range(3):
            await asyncio.sleep(100)
            reader, writer = await asyncio.open_connection("greeter", 80)
            replies.append((round(time.monotonic() - began_at), await reader.read()))
            writer.close()

    async def check(cluster: Cluster) -> None:
        async with (
            cluster.serve(greet, name="greeter", port=80),
            cluster.serve(lambda: asyncio.run(poll()), name="worker"),
        ):
            await asyncio.sleep(305)

    simulate(check)
    assert replies == [(seconds, b"greeter") for seconds in (100, 200, 300)]


def test_a_blocking_server_on_the_event_loop_and_a_missing_account_are_rejected() -> None:
    def main() -> None:
        with socketserver.TCPServer(("", 80), socketserver.BaseRequestHandler) as server:
            server.serve_forever()

    async def check(cluster: Cluster) -> None:
        with pytest.raises(UsageError, match="to_thread"):
            async with cluster.serve(main, name="app", port=80):
                pass
        with pytest.raises(ApiError, match="nobody"):
            async with cluster.serve(
                forever, name="a", kind="Deployment", service_account="nobody"
            ):
                pass

    simulate(check)


def test_dnspython_finds_a_service(run: Run) -> None:
    async def look_up() -> list[str]:
        # Send nothing if a resolver has the host's name server.
        for module in (dns.resolver, dns.asyncresolver):
            assert module.get_default_resolver().nameservers == ["10.3.0.10"]
        answers = (
            await dns.asyncresolver.resolve("kubernetes", search=True),
            await asyncio.to_thread(dns.resolver.resolve, "kubernetes", search=True, tcp=True),
        )
        return [record.address for answer in answers for record in answer]

    async def check(cluster: Cluster) -> None:
        address = (await cluster.get("service/kubernetes"))["spec"]["clusterIP"]
        assert await cluster.call(look_up) == [address, address]
        assert dns.resolver.default_resolver is dns.asyncresolver.default_resolver is None

    run(check)
