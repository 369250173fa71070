"""What type checkers see of the public API.  ``make types`` checks this file; it is never run.

mypy reports an unused ``type: ignore``, so each one asserts that its line is rejected.
"""

from __future__ import annotations

from pathlib import Path
from typing import assert_type

from podwire import (
    Chaos,
    Cluster,
    Completed,
    Object,
    Response,
    Route,
    SyncCluster,
    SyncProcess,
    Trace,
)


def constructors_have_typed_keywords() -> None:
    SyncCluster("cluster.yaml", nodes=2, ip_family="dual", dns=False)
    SyncCluster(cluster=Cluster(nodes=2, zones={"count": 2}, time="virtual"))
    Cluster(nodes="2")  # type: ignore[arg-type]
    Cluster(node=2)  # type: ignore[call-arg]
    SyncCluster(ip_family="both")  # type: ignore[arg-type]
    SyncCluster(time="virtual")  # type: ignore[call-arg]


def blocking_methods_return_the_awaited_results() -> None:
    with SyncCluster() as cluster:
        assert_type(cluster.kubeconfig, Path)
        assert_type(cluster.apply("web.yaml"), list[Object])
        assert_type(cluster.wait("pod/web"), Object)
        assert_type(cluster.wait("pod/web", "delete"), None)
        assert_type(cluster.exec("node-0", "ip", "route"), Completed)
        assert_type(cluster.trace("a", "b", udp=True), Trace)
        assert_type(cluster.request("http://web/"), Response)
        with cluster.chaos(seed=1) as chaos, cluster.run(["true"], name="job") as process:
            assert_type(chaos, Chaos)
            assert_type(process, SyncProcess)
        with cluster.run(lambda replica: ["echo", replica.name], name="db", replicas=3) as replicas:
            assert_type(replicas, dict[str, SyncProcess])


async def until_returns_the_type_that_it_reads(cluster: Cluster, blocking: SyncCluster) -> None:
    node = cluster.node("node-0")
    assert_type(await cluster.until(node.routes, lambda found: found[0].via), tuple[Route, ...])
    assert_type(await cluster.until(lambda: node.routes("::/0")), tuple[Route, ...])
    assert_type(await cluster.until(lambda: cluster.nodes), tuple[str, ...])
    assert_type(blocking.until(blocking.node("node-0").routes), tuple[Route, ...])


def blocking_methods_reject_wrong_arguments(cluster: SyncCluster) -> None:
    cluster.wait("pod/web", timeout="1s")  # type: ignore[call-overload]
    cluster.impair("node-0", los=5)  # type: ignore[call-arg]
    cluster.mtu("node-0")  # type: ignore[call-arg]
    cluster.session()  # type: ignore[attr-defined]
