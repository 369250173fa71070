"""A restart applies each edited field of the cluster file, or refuses it and changes nothing.

The edits come from the schema.  A cluster first runs without all the fields that a restart is said
to apply, and then restarts with them; the checks of ``test_every_field.py`` measure their effects.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire.cluster.spec.cluster_file import load_spec
from tests.support import builders
from tests.support.bgp import bmp_collector
from tests.support.cluster.every_field import NETWORKS
from tests.support.cluster.field_checks import CHECKS, DEADLINE_S, expect, manifest, start_pods
from tests.support.cluster.field_edits import FILES, edits_of
from tests.support.cluster.joined_programs import skip_without_namespaces
from tests.support.cluster.restarted_clusters import Supervised, launched
from tests.support.harness import Podwire, wait_for
from tests.support.net.outside_names import HERE, outside_names
from tests.support.programs.image_archives import busybox_layer, image, save_docker

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.cluster.every_field import File

pytestmark = pytest.mark.e2e


@pytest.fixture
def cluster(
    launch: str, home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Supervised]:
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    with contextlib.closing(launched(launch, home, tmp_path / "etcd")) as cluster:
        yield cluster


def pod_nodes(file: File) -> list[str]:
    spec = load_spec(json.dumps(file))
    return [spec.node_name(node) for node in spec.nodes if node.takes_pods]


def create_old_objects(cluster: Podwire, node: str) -> None:
    spec = {"nodeName": node, "containers": [{"name": "c", "image": "nginx"}]}
    service = {"selector": {"app": "old"}, "ports": [{"port": 80}]}
    items = [manifest("Pod", "old", spec=spec), manifest("Service", "old", spec=service)]
    cluster.kubectl("create", "-f", "-", stdin="\n".join(map(json.dumps, items)))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/old", "--timeout=90s")


async def old_service_responds(cluster: podwire.Cluster) -> None:
    address = (await cluster.get("service/old"))["spec"]["clusterIP"]
    host = f"[{address}]" if ":" in address else address
    await expect(cluster, "probe", f"curl -sm 2 {host}", "Welcome to nginx")


# Separate components have no racks.
CASES = [(x, y) for x in ("up", "separate") for y in FILES if (x, y) != ("separate", "routed")]


@pytest.mark.thorough(
    *(f"{x}-{y}" for x, y in CASES if (x, y) not in (("up", "shared"), ("separate", "flannel")))
)
@pytest.mark.timeout(400)
@pytest.mark.parametrize(("launch", "group"), CASES)
def test_each_field_is_applied_or_refused(launch: str, group: str, cluster: Supervised) -> None:
    file = FILES[group]
    edits = edits_of(launch, file)
    checks = {function for function, _ in CHECKS[group]}
    before = edits.before
    if group in NETWORKS:
        # This field can change only to its default, whose effect the check of Services needs.
        before = before | {"dns": False}
        both = (*CHECKS["all"], *CHECKS[group])
        checks = {function for function, fields in both if {*fields} & {*edits.applied}}
    if group == "routed":
        # A router's name and a link's ends have no default, so another name stands for that.
        before = json.loads(json.dumps(before).replace('"r2"', '"earlier"'))
    cluster.start(before)
    create_old_objects(cluster.podwire, pod_nodes(file)[0])
    cluster.stop()
    for path, edited in edits.refused.items():
        assert " cannot change" in cluster.refusal(edited), path
    cluster.start(file)

    async def main() -> list[str]:
        async with podwire.Cluster.attach(cluster.podwire.name) as attached:
            await start_pods(attached, *pod_nodes(file))
            functions = [old_service_responds, *checks]
            runs = (function(attached) for function in functions)
            errors = zip(
                functions, await asyncio.gather(*runs, return_exceptions=True), strict=True
            )
            return [f"{each.__name__}: {error!r}" for each, error in errors if error is not None]

    failures = podwire.run(main)
    assert not failures, "\n".join(failures)


@pytest.mark.thorough("separate")
@pytest.mark.parametrize("launch", ["up", "separate"])
def test_servers_on_the_host_are_added(cluster: Supervised) -> None:
    cluster.start({"nodes": 1, "network": "calico"})
    cluster.stop()
    with outside_names() as dns_port, socket.create_server((HERE, 0)) as collector:
        network = {"type": "calico", "bmp": f"{HERE}:{collector.getsockname()[1]}"}
        cluster.start({"nodes": 1, "network": network, "externalDNS": f"{HERE}:{dns_port}"})
        collector.settimeout(DEADLINE_S)
        with collector.accept()[0] as connection:
            messages, _ = bmp_collector.parse(connection.recv(65536))
        assert messages[0].kind == bmp_collector.INITIATION

        async def main() -> None:
            async with podwire.Cluster.attach(cluster.podwire.name) as attached:
                await start_pods(attached, "node-0", "node-0")
                await expect(attached, "probe", "dig +short shop.example.", r"192\.0\.2\.7")

        podwire.run(main)


@pytest.mark.parametrize("launch", ["up"])
def test_real_images_and_their_host_paths_are_allowed(cluster: Supervised, tmp_path: Path) -> None:
    skip_without_namespaces()
    save_docker(tmp_path / "tools.tar", "tools:1", image((busybox_layer(),), {"Cmd": ["sh"]}))
    cluster.podwire.subcommand("images", "load", str(tmp_path / "tools.tar"))
    (data := tmp_path / "data").mkdir()
    data.chmod(0o777)  # the container's root may be another user of the host
    writer = builders.pod(
        "writer",
        image="tools:1",
        command=["touch", "/data/written"],
        container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
        volumes=[{"name": "data", "hostPath": {"path": str(data)}}],
    )
    file = {"nodes": 1, "dns": False}
    cluster.start(file)
    cluster.podwire.kubectl("create", "-f", "-", stdin=json.dumps(writer))
    wait_for("the pull fails", lambda: "ImagePull" in cluster.podwire.kubectl("get", "pods").out)
    cluster.stop()
    cluster.start(file | {"images": {"source": "local", "hostPaths": [str(data)]}})
    wait_for("the real program has written to the host", (data / "written").exists)


@pytest.mark.parametrize("launch", ["separate"])
def test_a_topology_of_separate_components_is_replaced(cluster: Supervised, tmp_path: Path) -> None:
    async def check(unlinked: str, linked: str) -> None:
        async with podwire.Cluster.attach(cluster.podwire.name) as attached:
            await expect(attached, "a", f"ping -c 1 -W 1 {linked}", " 1 received")
            await expect(attached, "a", f"ping -c 1 -W 1 {unlinked}", " 0 received")

    (edges := tmp_path / "edges.txt").write_text("a c\nb c\n")
    file = {"nodes": ["a", "b", "c"], "dns": False}
    cluster.start(file)
    cluster.stop()
    cluster.start(file | {"topology": {"text": "nodes 3\nlink 0 1\nlink 1 2\n"}})
    podwire.run(lambda: check("c", "b"))
    cluster.stop()
    cluster.start(file | {"topology": {"file": str(edges)}})
    podwire.run(lambda: check("b", "c"))


@pytest.mark.thorough("*-calico", "*-gossip")
@pytest.mark.parametrize("network", ["flannel", "calico", "gossip"])
@pytest.mark.parametrize("launch", ["separate"])
def test_a_second_ip_family_is_added(network: str, cluster: Supervised) -> None:
    file = {"nodes": 2, "dns": False, "network": network}
    cluster.start(file)
    create_old_objects(cluster.podwire, "node-0")
    cluster.stop()
    cluster.start(file | {"ipFamily": "dual"})

    async def main() -> None:
        async with podwire.Cluster.attach(cluster.podwire.name) as attached:
            await start_pods(attached, "node-0", "node-1")
            addresses = "kubectl get pod old -o jsonpath={.status.podIPs}"
            found = await expect(attached, "node-0", addresses, r"fd00:[0-9a-f:]+")
            await expect(attached, "probe", f"curl -sm 2 [{found[0]}]", "Welcome to nginx")

    podwire.run(main)
