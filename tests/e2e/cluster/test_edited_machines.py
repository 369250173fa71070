"""Each edit of ``machine_edits.py`` is applied and measured, or refused and changes nothing."""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING

import pytest

import podwire
from tests.support import builders
from tests.support.cluster.every_field import NETWORKS
from tests.support.cluster.field_checks import DEADLINE_S, expect, manifest
from tests.support.cluster.machine_edits import (
    BASE,
    EDITS,
    NODE_PORT,
    ONLY_SEPARATE,
    REFUSED,
    RESTARTS,
    SEPARATE_BASE,
    edited,
)
from tests.support.cluster.restarted_clusters import OTHER_ETCD, Separate, Supervised
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from tests.support.cluster.every_field import File

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(400)]


@pytest.fixture(autouse=True)
def _attach_in_home(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(home))


def client_pod(name: str, node: str) -> File:
    return builders.pod(name, node, image="nicolaka/netshoot", command=["sleep", "86400"])


def create(cluster: Supervised, *objects: File) -> None:
    cluster.podwire.kubectl("create", "-f", "-", stdin="\n".join(map(json.dumps, objects)))
    cluster.podwire.kubectl("wait", "--for=condition=Ready", "pods", "--all", "--timeout=90s")


def create_old_objects(cluster: Supervised) -> None:
    """Create a load balancer with a pod on node-0, and a client on node-1."""
    server = {"nodeName": "node-0", "containers": [{"name": "c", "image": "nginx"}]}
    ports = [{"port": 80, "nodePort": NODE_PORT}]
    service = {"type": "LoadBalancer", "selector": {"app": "old"}, "ports": ports}
    objects = manifest("Pod", "old", spec=server), manifest("Service", "old", spec=service)
    create(cluster, *objects, client_pod("probe", "node-1"))
    wait_for(
        "the load balancer has an address",
        lambda: "<pending>" not in cluster.podwire.kubectl("get", "service", "old").out,
    )


def check_refusals(cluster: Supervised, file: File, paths: Iterable[str]) -> None:
    for path in paths:
        is_unsupported = isinstance(cluster, Separate) and path == "racks[].name"
        reason = "racks, routers and links are not emulated" if is_unsupported else " cannot change"
        assert reason in cluster.refusal(edited(file, path)), path


def check_cluster(cluster: Supervised, *paths: str, client: str = "probe") -> None:
    """Check the effects of some edits, that the old Service responds, and that nothing is amiss."""

    async def main() -> None:
        async with podwire.Cluster.attach(cluster.podwire.name) as attached:
            await expect_old_service(attached, client)
            for path in paths:
                await ONLY_SEPARATE[path].check(attached)
            await expect_no_findings(attached)

    podwire.run(main)
    wait_for("the cluster is up", lambda: cluster.podwire.status()["up"])
    assert not cluster.podwire.status().get("stopped")


async def expect_old_service(cluster: podwire.Cluster, client: str) -> None:
    """A pod's status is that of the last run at first, so its shell may be unavailable."""
    script = f"kubectl exec {client} -- curl -sm 1 old"
    await expect(cluster, "node-0", script, "Welcome to nginx")


async def expect_no_findings(cluster: podwire.Cluster) -> None:
    loop = asyncio.get_running_loop()
    deadline = loop.time() + DEADLINE_S
    while causes := [finding.cause for finding in await cluster.diagnose()]:
        assert loop.time() < deadline, causes
        await asyncio.sleep(0.3)


def test_podwire_up_refuses_each_edit_and_then_resumes(home: Path) -> None:
    with contextlib.closing(Supervised(home)) as cluster:
        cluster.start(BASE)
        create_old_objects(cluster)
        cluster.stop()
        check_refusals(cluster, BASE, EDITS)
        cluster.start(BASE)
        check_cluster(cluster)


@pytest.mark.thorough("calico", "gossip", "weave")
@pytest.mark.parametrize("network", NETWORKS)
def test_separate_components_apply_or_refuse_each_edit(
    network: str, home: Path, tmp_path: Path
) -> None:
    addresses, names, networks = RESTARTS
    file = SEPARATE_BASE | {"network": network}
    with contextlib.closing(Separate(home, tmp_path / "etcd")) as cluster:
        cluster.start(file)
        create_old_objects(cluster)
        cluster.stop()
        # With other networks, some of these files would be invalid.
        check_refusals(cluster, file, REFUSED if network == "flannel" else ())

        cluster.move_etcd(OTHER_ETCD)
        cluster.start(file := edited(file, *addresses))
        check_cluster(cluster, *addresses)

        # An entry concerns only its node, so the other components keep running.
        cluster.stop_node("node-2")
        cluster.save(edited(file, *names))
        assert "run 'kubectl delete node node-2'" in cluster.node_refusal("renamed")
        cluster.save(file)
        cluster.start_node("node-2")
        check_cluster(cluster)

        cluster.stop_node("node-2")
        cluster.save(file := edited(file, *names))
        cluster.podwire.kubectl("delete", "node", "node-2")
        cluster.start_node("renamed")
        create(cluster, client_pod("new", "renamed"))
        check_cluster(cluster, *names, client="new")

        cluster.stop()
        cluster.start(edited(file, *networks))
        check_cluster(cluster, *networks, client="new")
