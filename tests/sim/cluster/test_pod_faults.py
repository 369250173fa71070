"""Crashed and frozen pods, and the programs outside the node that follow them."""

import asyncio
import contextlib

import httpx
import pytest

import podwire
from podwire.cluster.client.container_watch import ContainerFollower

WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: web, image: nginx, readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: ticker}
spec:
  nodeName: node-1
  containers:
  - name: main
    image: busybox
    command: [sh, -c, "(while true; do echo tick; sleep 1; done) & sleep 9999"]
"""
virtual = pytest.mark.podwire(time="virtual", nodes=2)


async def start(cluster):
    await cluster.apply(WEB)
    for name in ("deployment/web", "pod/ticker"):
        await cluster.wait(name)
    await cluster.wait("service/web", "served")


async def container(cluster, pod):
    return (await cluster.get(f"pod/{pod}"))["status"]["containerStatuses"][0]


async def ready_replicas(cluster):
    return (await cluster.get("deployment/web"))["status"].get("readyReplicas", 0)


@virtual
async def test_crashed_pods_stay_down_and_restart_without_backoff(podwire_cluster):
    cluster = podwire_cluster
    await start(cluster)
    for count in (1, 2, 3):
        async with cluster.crash("ticker"):
            await asyncio.sleep(30)
            status = await container(cluster, "ticker")
            assert status["state"]["terminated"]["exitCode"] == 137
            assert not status["ready"]
        await asyncio.sleep(1)
        status = await container(cluster, "ticker")
        assert (status["ready"], status["restartCount"]) == (True, count)
    async with cluster.crash("service/web", one=True):
        async with cluster.crash("app=web"):
            await asyncio.sleep(3)
            assert await ready_replicas(cluster) == 0
        await asyncio.sleep(3)
        assert await ready_replicas(cluster) == 1
    await cluster.wait("deployment/web")


@virtual
async def test_frozen_pods_do_nothing_but_their_kernel_responds(podwire_cluster):
    cluster = podwire_cluster
    await start(cluster)
    async with cluster.hang("pod/ticker"):
        before = await cluster.logs("ticker")
        await asyncio.sleep(10)
        assert await cluster.logs("ticker") == before
        assert "paused" in (await cluster.exec("ticker", "true")).stderr
    async with cluster.hang("deployment/web"):
        reader, writer = await cluster.network("ticker").open_connection("web", 80)
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        response = asyncio.create_task(reader.readline())
        await asyncio.sleep(10)
        assert not response.done()
        assert await ready_replicas(cluster) == 0
    assert b"200 OK" in await response
    writer.close()
    assert await cluster.logs("ticker") != before
    async with cluster.hang("ticker"):
        await cluster.delete("pod/ticker")
        await cluster.wait("pod/ticker", "delete", timeout=60)


@virtual
async def test_invalid_targets(podwire_cluster):
    cluster = podwire_cluster
    await start(cluster)
    for fault, message in (
        (lambda: cluster.crash("tiker"), "did you mean ticker"),
        (lambda: cluster.hang("app=wbe"), "no pod matches"),
        (lambda: cluster.crash("deployment/web", namespace="other"), "not found"),
        (lambda: cluster.poweroff("ticker"), "power off node-1"),
        (lambda: cluster.crash("node-1", one=True), "not a pod"),
        (lambda: cluster.crash("node-1/kubelet", one=True), "not a pod"),
        (lambda: cluster.crash("deployment/routed", one=True), "deployment 'routed' not found"),
    ):
        with pytest.raises(podwire.UsageError, match=message):
            async with fault():
                pass


async def check_follower(cluster):
    await start(cluster)
    states = asyncio.Queue()
    machines = cluster._machines
    address = machines.machine("node-1")["control"]
    followed = {"pod": "default/ticker", "uid": "", "container": "", "rule": ""}
    follower = ContainerFollower(address, machines.transport, followed, states.put)
    following = asyncio.create_task(follower.run())
    try:
        async with asyncio.timeout(120):
            assert await states.get() == "running"
            for fault, name, state in (
                (cluster.hang, "ticker", "frozen"),
                (cluster.crash, "ticker", "exited"),
                (cluster.hang, "node-1", "frozen"),
                (cluster.poweroff, "node-1", "exited"),
                (cluster.crash, "node-1", "exited"),
            ):
                async with fault(name):
                    assert states.get_nowait() == state
                assert await states.get() == "running"
            follower.report_exit(3)
            assert await states.get() == "exited"
    finally:
        following.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await following


@virtual
async def test_follower_sees_faults_of_pod_and_node(podwire_cluster):
    await check_follower(podwire_cluster)


async def check_reset(cluster):
    seen = asyncio.Queue()

    async def echo(reader, writer):
        try:
            while data := await reader.read(100):
                writer.write(data)
        except ConnectionResetError as error:
            seen.put_nowait(error)
        writer.close()

    async def connect(pod):
        reader, writer = await cluster.network(pod).open_connection("echo", 7)
        writer.write(b"1")
        assert await reader.read(1) == b"1"
        return reader, writer

    async with (
        asyncio.timeout(120),
        cluster.serve(echo, name="echo", port=7, node="node-0"),
        cluster.session(pod="a", node="node-1"),
        cluster.session(pod="b", node="node-1"),
    ):
        for sides in (("a", "service/echo"), ("echo", "a"), ("a",)):
            (reader, writer), (other, other_writer) = await connect("a"), await connect("b")
            async with cluster.cut("node-0", "node-1"):
                assert await cluster.reset(*sides) == 1
                with pytest.raises(ConnectionResetError):
                    await reader.read(1)
                await seen.get()
            other_writer.write(b"2")
            assert await other.read(1) == b"2"
            writer.close()
            other_writer.close()


@virtual
async def test_reset_reaches_both_peers_and_spares_other_connections(podwire_cluster):
    await check_reset(podwire_cluster)


@virtual
async def test_commands_and_logs_choose_a_pod(podwire_cluster):
    cluster = podwire_cluster
    await start(cluster)
    async with cluster.crash("deployment/web", one=True):
        await asyncio.sleep(2)
        (finding, *_) = await cluster.diagnose()
        assert "injected fault" in finding.cause
        for name in ("deployment/web", "svc/web", "app=web", "default/app=web"):
            assert (await cluster.exec(name, "hostname")).stdout.startswith("web-")
    assert "tick" in await cluster.logs("pod/ticker")
    with pytest.raises(podwire.UsageError, match="no pod matches"):
        await cluster.logs("app=none")
    await cluster.wait("deployment/web")
    await asyncio.sleep(2)
    for fault in (cluster.hang, cluster.crash):
        async with fault("deployment/web"):
            assert "injected fault" in str(await cluster.trace("ticker", "http://web/"))


@virtual
async def test_overlapping_faults_need_no_control_plane(podwire_cluster):
    cluster, now = podwire_cluster, asyncio.get_running_loop().time
    await start(cluster)
    began = now()
    timetable = """
        - {at: 1s, for: 10s, hang: etcd}
        - {at: 2s, for: 20s, crash: deployment/web}
        - {at: 3s, for: 5s, hang: deployment/web}
        - {at: 4s, reset: [ticker, service/web]}
        - {at: 5s, for: 10s, crash: controlplane}
        - {at: 6s, for: 2s, impair: ticker, loss: 10%, rate: 500kbit}
        - {at: 20s, for: 200s, cut: node-1}
        - {at: 21s, for: 2s, crash: node-1}
        - {at: 25s, for: 2s, poweroff: node-0}
        - {at: 27.2s, for: 100s, crash: controlplane}
        """
    async with cluster.schedule(timetable, may_miss=True):
        await asyncio.sleep(9)
        assert {str(each.fault) for each in (await cluster.topology()).faults} == {
            "etcd hangs",
            "controlplane has crashed",
            "deployment/web has crashed",
        }
        await asyncio.sleep(began + 130 - now())
    assert not (await cluster.topology()).faults
    await cluster.wait("deployment/web", timeout=120)


@virtual
async def test_names_in_a_schedule_are_checked(podwire_cluster):
    cluster = podwire_cluster
    for entry in ({"cut": "node-7"}, {"crash": "node-0/bird"}, {"hang": "control-plane"}):
        with pytest.raises(podwire.UsageError, match=r"schedule\[0\]"):
            await cluster.schedule([{"at": "1h", **entry}]).__aenter__()
    with pytest.raises(podwire.UsageError, match="unknown name 'ticker'"):
        async with cluster.schedule([{"at": "1h", "crash": "ticker"}]):
            pass
    async with cluster.schedule([{"at": "1h", "crash": "ticker"}], may_miss=True):
        await start(cluster)


@virtual
async def test_sockets_open_in_a_pod_of_a_workload(podwire_cluster):
    await podwire_cluster.apply(WEB)
    await podwire_cluster.wait("deployment/web")
    for name in ("deployment/web", "service/web", "app=web"):
        _, writer = await podwire_cluster.network(name).open_connection("127.0.0.1", 80)
        writer.close()
        transport = podwire_cluster.httpx_transport(name)
        async with httpx.AsyncClient(transport=transport) as http:
            assert (await http.get("http://127.0.0.1/")).status_code == 200
    with pytest.raises(podwire.UsageError, match="not found"):
        await podwire_cluster.network("deployment/none").getaddrinfo("web")


@virtual
async def test_strings_are_not_read_as_true(podwire_cluster):
    for name in ("dns", "rbac", "system_pods"):
        with pytest.raises(podwire.UsageError, match=f"{name}: expected True or False"):
            podwire.Cluster(**{name: "false"})
    with pytest.raises(podwire.UsageError, match="one_way: expected True or False"):
        podwire_cluster.cut("node-0", one_way="no")


def test_the_argument_network_is_only_a_name():
    async def start():
        async with podwire.Cluster(network={"type": "gossip"}, time="virtual"):
            pass

    with pytest.raises(podwire.UsageError, match="fields belong in a cluster file"):
        podwire.run(start, time="virtual")


@virtual
async def test_a_finished_pod_cannot_crash(podwire_cluster):
    container = {"name": "main", "image": "busybox", "command": ["true"]}
    spec = {"containers": [container], "restartPolicy": "Never"}
    await podwire_cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "done"}, "spec": spec}
    )
    await podwire_cluster.wait("pod/done", "jsonpath={.status.phase}=Succeeded")
    with pytest.raises(podwire.UsageError, match="has finished"):
        async with podwire_cluster.crash("done"):
            pass
