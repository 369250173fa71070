"""The report of a failed test names what happened, also after the test has cleaned up."""

import asyncio
import contextlib
import re
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

import podwire
from podwire.testing.report import begin
from podwire.testing.report.builder import sections
from tests.support import workloads
from tests.support.builders import pod

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

TIMELINE = "recent events and fault timeline"
POLICY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "only-the-shop"},
    "spec": {"podSelector": {"matchLabels": {"app": "prices"}}, "policyTypes": ["Ingress"]},
}


def script_pod(name: str, script: str) -> dict[str, Any]:
    return pod(name, "node-0", image="busybox", command=["sh", "-c", script], labels={})


async def prices(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.close()


def report_of(test: Callable[[podwire.Cluster], Awaitable[None]], **options: Any) -> dict[str, str]:
    async def main() -> dict[str, str]:
        async with podwire.Cluster(time="virtual", nodes=2, **options) as cluster:
            await begin(cluster, logs=True)
            await test(cluster)
            return await sections(cluster, logs=True)

    found = podwire.run(main, time="virtual", seed=1)
    print(*(f"--- {title}\n{text}" for title, text in found.items()), sep="\n")
    return found


async def request_prices(cluster: podwire.Cluster) -> None:
    async with (
        cluster.serve(prices, name="prices", port=80, node="node-1"),
        cluster.session(pod="shop", node="node-0", timeout=aiohttp.ClientTimeout(3)) as http,
    ):
        with pytest.raises(TimeoutError):
            await http.get("http://prices/")


@pytest.mark.parametrize("network", ["calico", "weave"])
def test_drops_name_pods_and_policies_that_were_deleted(network: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        await cluster.apply(POLICY)
        await request_prices(cluster)
        await cluster.delete("networkpolicy/only-the-shop")
        await asyncio.sleep(60)

    found = report_of(test, network=network)
    [line] = found["dropped packets"].splitlines()
    assert "× tcp shop (" in line
    assert "→ prices:80 (" in line
    assert " of service/prices " in line
    assert "only-the-shop isolates prices" in line
    assert TIMELINE not in found


def test_the_end_of_a_block_with_an_image_is_no_cause() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.serve(prices, image="shop"):
            probed = workloads.server(readinessProbe={"tcpSocket": {"port": 8000}})
            await cluster.apply([workloads.deployment("shop", probed), workloads.service("shop")])
            await cluster.apply([workloads.deployment("till", workloads.server())])
            await cluster.apply(workloads.service("till"))
            await cluster.wait("deployment/shop")
            await cluster.wait("deployment/till")
        await cluster.wait("deployment/shop", "condition=Available=False", timeout=60)

    assert {"causes", "pods that are not ready"}.isdisjoint(report_of(test))


def test_a_healed_fault_is_a_cause_and_is_in_the_timeline() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        with contextlib.suppress(TimeoutError):
            async with (
                cluster.serve(prices, name="prices", port=80, node="node-1"),
                cluster.session(pod="shop", node="node-0") as http,
            ):
                address = (await cluster.get("service/prices"))["spec"]["clusterIP"]
                await asyncio.sleep(10)
                async with cluster.cut("node-0", "node-1"), asyncio.timeout(5):
                    await http.get(f"http://{address}/")

    found = report_of(test)
    assert "when TimeoutError ended cut()" in found["causes"]
    assert "node-0" in found["causes"]
    assert "→ service/prices:80 (" in found["dropped packets"]
    began, healed = (line.split(maxsplit=1) for line in found[TIMELINE].splitlines())
    assert began[1] == "fault: node-0 ↔ node-1 is cut"
    # The SYN and its retransmissions.
    assert re.fullmatch(r"healed: node-0 ↔ node-1 is cut; it matched \d of your packets", healed[1])
    assert 10 <= float(began[0][:-1]) < 15
    assert float(healed[0][:-1]) - float(began[0][:-1]) == pytest.approx(5, abs=0.3)


def test_active_and_ended_link_faults_show_their_counts() -> None:
    async def main() -> dict[str, str]:
        async with podwire.Cluster(time="virtual", nodes=3) as cluster:
            await begin(cluster, logs=False)
            ping = ("ping", "-c", "2", cluster.node("node-1").address)
            async with cluster.impair("node-0", "node-1", delay="1ms"):
                async with cluster.cut("node-0", "node-2", may_miss=True):
                    await cluster.exec("node-0", *ping, check=True)
                return await sections(cluster)

    found = podwire.run(main, time="virtual", seed=1)
    assert found["faults"].endswith("by 1 ms; it has matched 4 of your packets")
    assert "healed: node-0 ↔ node-2 is cut; it matched none of your packets" in found[TIMELINE]


def test_logs_and_restarts_of_crashing_containers() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        await cluster.apply(script_pod("loop", "seq 30; echo no database; exit 3"))
        await cluster.apply(
            script_pod("slow", "echo started; sleep 20; echo out of memory; exit 4")
        )
        await asyncio.sleep(25)

    found = report_of(test)
    logs = found["container logs"]
    assert "  30\n  no database" in logs
    assert "\n  20\n" not in logs
    assert "(previous run, exit code 4):\n  started\n  out of memory\n" in logs
    assert "pod/slow: container main restarted (restart 1)" in found[TIMELINE]
    assert "pod/loop: BackOff" in found[TIMELINE]
    assert "Pulled" not in found[TIMELINE]


def test_a_report_without_a_node_or_the_control_plane() -> None:
    async def main() -> None:
        async with podwire.Cluster(time="virtual", nodes=2) as cluster:
            await begin(cluster, logs=True)
            async with cluster.poweroff("node-1"):
                await asyncio.sleep(70)
                assert "node/node-1: NodeNotReady" in (await sections(cluster))[TIMELINE]
                async with cluster.hang("controlplane"):
                    found = await sections(cluster, logs=True)
        assert "node-1 has no power" in found["causes"]
        assert "fault: controlplane hangs" in found[TIMELINE]
        assert "pods and events" in found["missing from this report"]
        assert any(title.startswith("log of ") for title in found)
        assert "missing from this report" in await sections(cluster)

    podwire.run(main, time="virtual", seed=1)


def test_the_log_of_served_code_outlives_its_pod_and_a_hung_api_server() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        with contextlib.suppress(RuntimeError):
            async with cluster.serve(prices, name="prices", port=80):
                async with cluster.crash("prices"):
                    await asyncio.sleep(2)
                await cluster.wait("pod/prices")
                async with cluster.hang("controlplane"):
                    raise RuntimeError

    found = report_of(test)
    assert "The API server hangs" in found["causes"]
    assert (
        "default/prices, container program (previous run, exit code 137)" in found["container logs"]
    )


def test_a_shared_cluster_forgets_earlier_tests() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        await cluster.apply([POLICY, script_pod("loop", "exit 3")])
        await request_prices(cluster)
        await cluster.delete("pod/loop")
        async with cluster.cut("node-0"):
            assert {"dropped packets", TIMELINE} <= {*await sections(cluster)}
        await cluster.delete("networkpolicy/only-the-shop")
        await begin(cluster, shared=True)

    assert [*report_of(test, network="calico")] == ["logs"]


def test_the_cleanup_of_served_pods_is_not_a_cause() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        unused = {"podSelector": {"matchLabels": {"k8s-app": "kube-dsn"}}}
        metadata = {"name": "unused", "namespace": "kube-system"}
        await cluster.apply([POLICY, {**POLICY, "metadata": metadata, "spec": unused}])
        spec = {"selector": {"app": "prices"}, "ports": [{"port": 80}]}
        meta = {"name": "prices"}
        await cluster.apply({"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": spec})
        await request_prices(cluster)

    causes = report_of(test, network="calico")["causes"]
    assert "unused selects no pod" in causes
    assert "prices" not in causes


def test_a_silent_reset_explains_the_lost_request() -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            if line == b"\r\n":
                writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    async def test(cluster: podwire.Cluster) -> None:
        async with (
            cluster.serve(respond, name="prices", port=80),
            cluster.session(pod="shop", timeout=aiohttp.ClientTimeout(total=3)) as http,
        ):
            await (await http.get("http://prices/")).read()
            await cluster.reset("shop", "prices", silent=True)
            with pytest.raises(TimeoutError):
                await http.get("http://prices/")

    found = report_of(test)
    assert "silent reset: 1 connection of" in found[TIMELINE]
    assert "the connection was reset silently" in found["dropped packets"]


def test_an_exit_follows_its_fault() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with (
            cluster.serve(prices, name="prices", port=80),
            cluster.session(pod="shop") as http,
        ):
            await cluster.reset("prices", may_miss=True)
            await asyncio.sleep(0.01)
            async with cluster.crash("prices"):
                await asyncio.sleep(3)
                with pytest.raises(aiohttp.ClientConnectorError):
                    await http.get("http://prices/")
            await cluster.wait("pod/prices")

    found = report_of(test)
    steps = ["reset:", "fault:", "exited with code 137", "healed:", "restarted"]
    assert sorted(steps, key=found[TIMELINE].index) == steps
    assert "the Service has no ready endpoints" in found["dropped packets"]


def test_a_kill_after_a_failed_probe_is_in_the_timeline_but_a_deletion_is_not() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        probe = {"tcpSocket": {"port": 81}, "failureThreshold": 1}
        probed = workloads.container(image="nginx", livenessProbe=probe)
        await cluster.apply([workloads.deployment("web", probed), pod("other", "node-0")])
        await cluster.wait("pod/other")
        await cluster.delete("pod/other")
        await asyncio.sleep(15)

    timeline = report_of(test)[TIMELINE]
    assert "Killing: Container web failed liveness probe, will be restarted" in timeline
    assert "pod/other" not in timeline


@pytest.mark.parametrize(
    ("is_deleted", "pre_stop", "note"),
    [
        (True, False, "; the pod was terminating, and has no preStop hook"),
        (True, True, "; the pod was terminating"),
        (False, False, ""),  # the end of the block deletes it in the second of the refusal
    ],
)
def test_a_refusal_shows_whether_the_pod_was_terminating(
    is_deleted: bool, pre_stop: bool, note: str
) -> None:
    async def idle() -> None:
        await asyncio.Event().wait()

    async def test(cluster: podwire.Cluster) -> None:
        with contextlib.suppress(aiohttp.ClientError):
            async with (
                cluster.serve(idle, name="idle", pre_stop=int(pre_stop)),
                cluster.session() as http,
            ):
                address = (await cluster.get("pod/idle"))["status"]["podIP"]
                if is_deleted:
                    await cluster.delete("pod/idle")
                await http.get(f"http://{address}/")

    assert report_of(test)["dropped packets"].endswith(f": nothing listens on the port{note}")
