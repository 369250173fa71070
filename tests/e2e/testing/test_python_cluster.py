"""``podwire.Cluster``: programs of the test's own process as pods, and faults on command."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import io
import subprocess
import sys
import warnings
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest
from aiohttp import web

from podwire import Cluster, SyncCluster
from podwire.emulator.base.errors import PodwireError, UsageError
from tests.support.etcd.etcd_servers import free_port

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e
SETTINGS = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {currency: EUR}
"""
SETTINGS_READER = """\
apiVersion: v1
kind: ServiceAccount
metadata: {name: reader}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: reader}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: reader}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
subjects: [{kind: ServiceAccount, name: reader, namespace: default}]
"""


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    """One cluster for all tests of this file; each test has its own event loop."""
    cluster = Cluster(nodes=2).start()
    yield cluster
    cluster.stop()


def application(**pages: Any) -> web.Application:
    made = web.Application()
    for name, page in pages.items():
        made.router.add_get(f"/{name.removeprefix('index')}", page)
    return made


async def test_a_service_survives_a_broken_link(running: Cluster) -> None:
    async def prices(request: web.Request) -> web.Response:
        return web.json_response({"apple": 3, "asked by": request.remote})

    async def shop(request: web.Request) -> web.Response:
        timeout = aiohttp.ClientTimeout(total=float(request.query.get("timeout", 60)))
        async with running.session(pod="shop", timeout=timeout) as http:
            try:
                async with http.get("http://prices/") as answer:
                    return web.json_response(await answer.json())
            except TimeoutError:
                return web.Response(status=503)

    async with (
        running.serve(application(index=prices), name="prices", port=80, node="node-0"),
        running.serve(application(index=shop), name="shop", port=80, node="node-1"),
        running.session(pod="client") as http,
    ):
        async with http.get("http://shop/") as answer:
            assert answer.status == 200
            address = (await running.get("pod/shop"))["status"]["podIP"]
            assert await answer.json() == {"apple": 3, "asked by": address}
        url = await running.url("shop")
        async with aiohttp.ClientSession() as outside, outside.get(url) as answer:
            assert answer.status == 200, "also from this machine"
        async with running.cut("shop", "prices"):
            assert (await http.get("http://shop/?timeout=1")).status == 503
            trace = await running.trace("shop", "prices:80")
            assert not trace.delivered
            assert "default/shop ↔ default/prices is cut" in str(trace)
            assert (await running.trace("client", "shop:80")).delivered
        assert (await http.get("http://shop/")).status == 200
    with pytest.raises(PodwireError, match="not found"):
        await running.get("service/shop")


async def test_any_kind_of_program_can_be_a_pod(running: Cluster) -> None:
    async def asgi(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "websocket":
            await receive()
            await send({"type": "websocket.accept"})
            text = (await receive())["text"]
            await send({"type": "websocket.send", "text": text.upper()})
            await send({"type": "websocket.close"})
            return
        assert scope["type"] == "http", "this one knows no lifespan"
        message = await receive()
        body = message["body"]
        while message["more_body"]:
            message = await receive()
            body += message["body"]
        headers = [(b"x-path", scope["path"].encode())]
        await send({"type": "http.response.start", "status": 201, "headers": headers})
        await send({"type": "http.response.body", "body": b"%d bytes" % len(body)})

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
        writer.close()

    async with (
        running.serve(asgi, name="web", port=80),
        running.serve(echo, name="echo", port=7),
        running.session() as http,
    ):
        async with http.post("http://web/a b", data=io.BytesIO(bytes(300_000))) as answer:
            assert (answer.status, answer.headers["x-path"]) == (201, "/a b")
            assert await answer.text() == "300000 bytes"
        async with http.ws_connect("http://web/") as socket:
            await socket.send_str("hello")
            assert await socket.receive_str() == "HELLO"
        reader, writer = await running.network("client").open_connection("echo", 7)
        writer.write(bytes(1_000_000))
        writer.write_eof()
        assert await reader.read() == bytes(1_000_000)
        writer.close()
        with pytest.raises(ConnectionRefusedError):
            await running.network("client").open_connection("localhost", 81)
    with pytest.raises(UsageError, match="expected an aiohttp application, an ASGI"):
        async with running.serve(7, name="web", port=80):  # type: ignore[arg-type]
            pass


async def test_a_server_in_a_pod_ends_its_connections(running: Cluster) -> None:
    accepted: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    async with running.session():  # it creates the pod
        network = running.network("client")
        server = await network.start_server(lambda _, end: accepted.put_nowait(end), "0.0.0.0", 0)
        reader, writer = await network.open_connection("localhost", server.address[1])
        other_end = await accepted.get()
        server.close_clients()
        assert await reader.read() == b""
        assert other_end.is_closing()
        writer.close()

        reader, writer = await network.open_connection("localhost", server.address[1])
        other_end = await accepted.get()
        server.abort_clients()
        with pytest.raises(ConnectionResetError):
            await reader.read()
        assert other_end.is_closing()
        writer.close()
        server.close()


SHELL = """\
apiVersion: v1
kind: Pod
metadata: {name: shell}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - {name: shell, image: busybox, command: [sh, -c, "echo begun; sleep 1000"]}
"""


async def test_objects_commands_and_packets(running: Cluster) -> None:
    (settings,) = await running.apply(SETTINGS)
    assert settings["data"] == {"currency": "EUR"}
    await running.apply(SHELL)
    pod = await running.wait("pod/shell")
    assert pod is not None
    assert await running.logs("shell") == "begun\n"
    done = await running.exec("shell", "sh", "-c", "cat; echo no >&2; exit 3", stdin="yes")
    assert done == (3, "yes", "no\n")
    assert (await running.exec("node-0", "hostname")).stdout == "node-0\n"
    address = pod["status"]["podIP"]
    async with running.capture("shell") as packets:
        assert (await running.exec("node-0", "ping", "-c1", address)).exit_code == 0
    echoes = [str(packet) for packet in packets if "ICMP echo" in str(packet)]
    assert [f"> {address}" in echo for echo in echoes] == [True, False]
    hook = {"name": "main", "image": "bitnami/kubectl", "args": ["get", "cm/settings", "-oname"]}
    await running.apply(SETTINGS_READER)
    spec = {"containers": [hook], "restartPolicy": "Never", "serviceAccountName": "reader"}
    await running.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "h"}, "spec": spec}
    )
    await running.wait("pod/h", "jsonpath={.status.phase}=Succeeded")
    assert await running.logs("h") == "configmap/settings\n"
    await running.delete("pod/h")
    await running.delete("pod/shell")
    assert await running.wait("pod/shell", "delete") is None


async def test_a_served_program_restarts_with_its_node(running: Cluster) -> None:
    async def hello(request: web.Request) -> web.Response:
        return web.Response(text="hello")

    timeout = aiohttp.ClientTimeout(total=1)
    async with (
        running.serve(application(index=hello), name="web", port=80, node="node-1"),
        running.session(node="node-0", timeout=timeout) as http,
    ):
        async with running.crash("node-1"):
            with pytest.raises((TimeoutError, aiohttp.ClientError)):
                await http.get("http://web/")
        async with asyncio.timeout(30):
            while True:
                with contextlib.suppress(TimeoutError, aiohttp.ClientError):
                    assert await (await http.get("http://web/")).text() == "hello"
                    break


# kr8s does not close the temporary files of its certificates, which Python reports.
@pytest.mark.filterwarnings("ignore:Implicitly cleaning up <_TemporaryFileWrapper:ResourceWarning")
async def test_third_party_clients_are_preconfigured_for_the_cluster(running: Cluster) -> None:
    # Here, for it takes half a second of every process that collects the tests.
    from kubernetes_asyncio.client import CoreV1Api

    api = await running.kr8s()
    assert {node.name async for node in api.get("nodes")} == {"node-0", "node-1"}

    async def hello(request: web.Request) -> web.Response:
        return web.Response(text="hello")

    async with running.serve(application(index=hello), name="web", port=80):
        (pod,) = [each async for each in api.get("pods", "web")]
        # kr8s would pick a port on which nobody listens, but which a connection may be using.
        forward = pod.portforward(80, local_port=free_port())
        async with forward as port, aiohttp.ClientSession() as http:
            assert await (await http.get(f"http://localhost:{port}/")).text() == "hello"
    async with await running.api_client() as official:
        nodes = await CoreV1Api(official).list_node()
        assert {node.metadata.name for node in nodes.items} == {"node-0", "node-1"}


async def test_a_schedule_begins_with_its_fault_at_0_s_in_effect(running: Cluster) -> None:
    command = [sys.executable, "-m", "podwire", "status", "--name", running.name]
    async with running.schedule([{"cut": ["node-0", "node-1"]}], may_miss=True):
        # This blocks the event loop, which so cannot inject the fault in the meantime.
        status = subprocess.check_output(command, text=True)  # noqa: ASYNC221
    assert "node-0 ↔ node-1 is cut" in status


async def test_usage_errors_are_reported(running: Cluster) -> None:
    for attempt, said in (
        (running.wait("web"), "expected KIND/NAME, such as deployment/web"),
        (running.wait("pod/web", "happy"), "cannot wait for 'happy'"),
        (running.apply("nowhere.yaml"), "nowhere.yaml"),
        (running.get("cats/tom"), 'resource type "cats"'),
        (running.wait("pod/web", "served"), "cannot wait for 'served'"),
        (running.trace("nobody", "web"), "'nobody' is neither a node nor a pod"),
    ):
        with pytest.raises(PodwireError, match=said):
            await attempt
    for block, error, said in (
        (running.cut("node-7"), UsageError, "unknown name 'node-7'"),
        (running.session(pod="lost", node="node-7"), PodwireError, 'nodes "node-7" not found'),
        (running.schedule([{"cut": "node-7"}]), UsageError, "unknown name 'node-7'"),
    ):
        with pytest.raises(error, match=said):
            async with block:
                await asyncio.sleep(1)
    with pytest.raises(TypeError, match=r"use 'async with cluster.cut\(…\):'"):
        await running.cut("node-0")  # type: ignore[misc]
    with pytest.raises(LookupError) as failed:
        async with running.cut("node-0", one_way=True):
            raise LookupError("the test fails")
    note = "(active fault: cut('node-0', one_way=True))"
    assert failed.value.__notes__ == [note]
    with pytest.raises(UsageError, match="loss must be between 0 and 100 percent, got 200"):
        running.impair("node-0", loss=200)
    wrong = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bad"}, "spec": {}}
    with pytest.raises(PodwireError) as refused:
        await running.apply(wrong)
    assert refused.value.__notes__ == ["(in Pod/bad)"]
    container = {"name": "main", "image": "nowhere.example/nothing"}
    await running.apply({**wrong, "spec": {"containers": [container]}})
    with pytest.raises(PodwireError, match="already exists") as taken:
        async with running.serve(application(), name="bad", port=80):
            pass
    assert "await cluster.delete('pods/bad')" in taken.value.__notes__[0]
    for attempt in (running.exec("bat", "true"), running.logs("bat"), running.get("pod/bat")):
        with pytest.raises(PodwireError, match='pods "bat" not found') as unknown:
            await attempt
        assert "(available in namespace 'default': bad;" in unknown.value.__notes__[0]
    await running.delete("pod/bad")
    labels = {"app": "bad"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "bad"}}
    with pytest.raises(PodwireError, match=r'unknown field "spec\.replcas"'):
        await running.apply({**deployment, "spec": {**spec, "replcas": 2}})
    with (
        pytest.raises(TypeError, match=r"or 'with podwire.SyncCluster"),
        Cluster(),  # type: ignore[attr-defined]
    ):
        pass
    with pytest.raises(UsageError, match="use 'async with Cluster"):
        await Cluster().apply(SETTINGS)
    with pytest.raises(UsageError, match="kitten"):
        async with Cluster(network="kitten"):
            pass


def test_plain_code_has_the_same_cluster(running: Cluster) -> None:
    async def hello(request: web.Request) -> web.Response:
        return web.json_response({"hello": request.remote})

    with pytest.raises(UsageError, match="inside 'with SyncCluster"):
        SyncCluster(cluster=running).apply(SETTINGS)
    with SyncCluster(cluster=running) as cluster:
        assert cluster.nodes == ("node-0", "node-1")
        with cluster.serve(application(index=hello), name="web", port=80):
            answer = cluster.request("http://web/", pod="client")
            assert (answer.status, [*answer.json()]) == (200, ["hello"])
            with cluster.cut("web"):
                assert not cluster.trace("node-0", "web:80").delivered
        with pytest.raises(PodwireError, match="not found"):
            cluster.get("pod/web")


def test_closing_the_event_loop_after_exec_leaves_no_connection_open(running: Cluster) -> None:
    """The command's WebSocket is still shutting down TLS when ``exec`` returns."""
    asyncio.run(running.apply(SHELL))
    asyncio.run(running.wait("pod/shell"))
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        for _ in range(20):
            assert asyncio.run(running.exec("shell", "true")).exit_code == 0
        gc.collect()
    asyncio.run(running.delete("pod/shell"))
    assert [str(each.message) for each in caught] == []
