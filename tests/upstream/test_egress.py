"""How the oldest and the newest real API server reach kubelets, pods and Services.

The built-in control plane takes the same tests, which shows that the two act alike.
"""

from __future__ import annotations

import asyncio
import datetime
import ssl
from typing import TYPE_CHECKING, Any

import aiohttp
import kopf
import pytest
from aiohttp import web

from podwire import Cluster
from podwire.cluster.state.authority import Authority
from podwire.cluster.state.credentials import KUBELET_CLIENT
from tests.support.harness import Podwire
from tests.support.upstream import OLDEST, server_directory
from tests.upstream import extending, pod_access
from tests.upstream.scene import new_namespace

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e


REPETITIONS = [pytest.param(each, marks=pytest.mark.thorough) for each in (OLDEST, "built-in")]


@pytest.fixture(scope="module", params=["shared", *REPETITIONS])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    if request.param == "shared":
        yield request.getfixturevalue("shared")
        return
    directory = "" if request.param == "built-in" else server_directory(request.param)
    started = Cluster(nodes=2, network="weave", kubernetes=directory).start()
    yield started
    started.stop()


@pytest.mark.parametrize(
    "transport", ["websocket", pytest.param("spdy", marks=pytest.mark.thorough)]
)
async def test_a_stock_kubectl(cluster: Cluster, transport: str, tmp_path: Path) -> None:
    namespace = await new_namespace(cluster, transport)
    await pod_access.start_pod(cluster, namespace)
    kubectl = pod_access.Kubectl(cluster, namespace, transport)
    await pod_access.check_exec(kubectl)
    await pod_access.check_port_forward(kubectl)
    await pod_access.check_proxies(kubectl, namespace)
    await pod_access.check_following(kubectl)
    await pod_access.check_copy(kubectl, tmp_path)
    shell = ("-it", "--image=busybox", "--", "sh")
    await pod_access.check_terminal(kubectl, "run", "shell", "--rm", "--restart=Never", *shell)
    await pod_access.check_terminal(kubectl, "debug", "web", "--profile=general", *shell)


async def test_podwires_own_clients(cluster: Cluster) -> None:
    namespace = await new_namespace(cluster, "own")
    await pod_access.start_pod(cluster, namespace)
    await pod_access.check_python_api(cluster, namespace)
    kubectl = pod_access.Kubectl(cluster, namespace, "podwire")
    await pod_access.check_exec(kubectl)
    await pod_access.check_port_forward(kubectl)
    await pod_access.check_following(kubectl)


async def test_an_operators_webhooks(cluster: Cluster, tmp_path: Path) -> None:
    await extending.check_operator(cluster, await new_namespace(cluster, "operator"), tmp_path)


async def test_a_kopf_operator_in_a_pod(cluster: Cluster, tmp_path: Path) -> None:
    namespace = await new_namespace(cluster, "kopf")
    authority = Authority(tmp_path, datetime.datetime.now(datetime.UTC))
    pair = authority.issue("server", "kopf", names=["operator.kopf.svc"])
    registry, settings = kopf.OperatorRegistry(), kopf.OperatorSettings()
    settings.admission.server = kopf.WebhookServer(
        addr="0.0.0.0", port=8443, certfile=pair.cert, pkeyfile=pair.key
    )

    @kopf.on.login(registry=registry)
    def log_in(**options: Any) -> kopf.ConnectionInfo | None:
        return kopf.login_with_service_account(**options)

    @kopf.on.validate("configmaps", id="check", registry=registry)
    async def reject(**_: Any) -> None:
        raise kopf.AdmissionError("kopf objects")

    async def operator() -> None:
        await kopf.operator(
            registry=registry, settings=settings, namespaces=[namespace], standalone=True
        )

    async with cluster.serve(
        operator, name="operator", port=8443, namespace=namespace, service_account="default"
    ):
        service = {"namespace": namespace, "name": "operator", "port": 8443, "path": "/check"}
        bundle = authority.ca.cert.read_bytes()
        await extending.until_rejected(
            cluster, namespace, {"service": service}, bundle, "kopf objects"
        )


async def test_webhooks_with_a_url(cluster: Cluster, tmp_path: Path) -> None:
    namespace = await new_namespace(cluster, "url")
    authority = Authority(tmp_path, datetime.datetime.now(datetime.UTC))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    on_host: list[asyncio.Transport] = []

    async def reject(request: web.Request) -> web.Response:
        if request.transport is not None and request.host.startswith("127."):
            on_host.append(request.transport)
        review = await request.json()
        status = {"message": f"called at {request.host}"}
        response = {"uid": review.pop("request")["uid"], "allowed": False, "status": status}
        return web.json_response(review | {"response": response})

    def application() -> web.Application:
        app = web.Application()
        app.router.add_post("/check", reject)
        return app

    runner = web.AppRunner(application(), shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
        async with cluster.serve(
            application(), name="hook", port=8443, tls=tls, namespace=namespace, grace_period=1
        ):
            pod = (await cluster.get("pod/hook", namespace=namespace))["status"]["podIP"]
            service = (await cluster.get("service/hook", namespace=namespace))["spec"]["clusterIP"]
            pair = authority.issue("server", "hook", names=["127.0.0.1", pod, service])
            tls.load_cert_chain(pair.cert, pair.key)
            bundle = authority.ca.cert.read_bytes()
            for host in (f"127.0.0.1:{runner.addresses[0][1]}", f"{pod}:8443", f"{service}:8443"):
                url = {"url": f"https://{host}/check"}
                await extending.until_rejected(cluster, namespace, url, bundle, f"called at {host}")
    finally:
        for connection in on_host:
            connection.abort()  # a graceful close of TLS could outlast the event loop
        await runner.cleanup()


async def test_a_kubelet_rejects_the_certificate_of_a_user(cluster: Cluster) -> None:
    pki = cluster.kubeconfig.parent / "pki"
    authority = Authority(pki, datetime.datetime.now(datetime.UTC))
    node = await cluster.get("node/node-0")
    url = f"https://{node['metadata']['annotations']['podwire.dev/underlay']}:10250/pods"
    statuses = []
    for number, groups in enumerate((["system:masters"], ["developers"], None)):
        tls = ssl.create_default_context(cafile=authority.ca.cert)
        if groups is not None:
            pair = authority.issue(f"test-{number}", KUBELET_CLIENT, groups=groups)
            tls.load_cert_chain(pair.cert, pair.key)
        async with aiohttp.ClientSession() as session, session.get(url, ssl=tls) as response:
            statuses.append(response.status)
    # Kubelets of the built-in control plane ask for no certificate.
    is_real = (pki / f"{KUBELET_CLIENT}.crt").exists()
    assert statuses == ([200, 403, 401] if is_real else [401, 401, 401])


async def test_an_extension_api_server(cluster: Cluster, tmp_path: Path) -> None:
    namespace = await new_namespace(cluster, "wardle")
    await extending.check_extension_server(cluster, namespace, tmp_path)


async def test_a_node_joins_with_a_trusted_kubelet_and_leaves(cluster: Cluster) -> None:
    podwire = Podwire(cluster.kubeconfig.parents[1], cluster.name).podwire
    await asyncio.to_thread(podwire, "nodes", "add", "late", "--ip", "172.17.4.77")
    try:
        namespace = await new_namespace(cluster, "late")
        await pod_access.start_pod(cluster, namespace, node="late")
        await pod_access.check_python_api(cluster, namespace)
    finally:
        await asyncio.to_thread(podwire, "nodes", "remove", "late")
    await cluster.wait("node/late", "delete")
