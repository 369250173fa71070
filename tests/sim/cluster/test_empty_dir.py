"""An emptyDir lasts as long as its pod, whatever happens to the node."""

from __future__ import annotations

import asyncio

import pytest

import podwire
from podwire.emulator.kube.client.resource import PODS
from tests.support.builders import pod

MEDIA = {"disk": {}, "memory": {"medium": "Memory"}}


async def start_writer(cluster: podwire.Cluster, name: str, **spec: object) -> None:
    container = {
        "image": "busybox",
        "command": ["sh", "-c", "until [ -e /disk/done ]; do sleep 1; done"],
        "volumeMounts": [{"name": each, "mountPath": f"/{each}"} for each in MEDIA],
    }
    volumes = [{"name": each, "emptyDir": source} for each, source in MEDIA.items()]
    spec |= {"volumes": volumes, "terminationGracePeriodSeconds": 1}
    await cluster.apply(pod(name, "node-0", container=container, **spec))
    await cluster.wait(f"pod/{name}")
    script = (
        "mkdir /disk/d; echo a >/disk/d/f; echo b >>/disk/d/f; chmod 700 /disk/d/f; :>/memory/f"
    )
    await cluster.exec(name, "sh", "-c", script, check=True)


async def pod_directories(cluster: podwire.Cluster) -> list[str]:
    return (await cluster.exec("node-0", "ls", "/var/lib/kubelet/pods")).stdout.split()


@pytest.mark.parametrize("fault", ["crash", "poweroff"])
def test_only_memory_is_erased_by_a_reboot(fault: str) -> None:
    async def main() -> None:
        async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
            await start_writer(cluster, "a")
            show = ("sh", "-c", "cat /disk/d/f; ls -l /disk/d")
            before = (await cluster.exec("a", *show, check=True)).stdout
            assert before.startswith("a\nb\n")
            assert "-rwx------" in before
            async with getattr(cluster, fault)("node-0"):
                await asyncio.sleep(5)
            await cluster.wait("pod/a", "jsonpath={.status.containerStatuses[0].restartCount}=1")
            await cluster.wait("pod/a")
            assert (await cluster.exec("a", *show)).stdout == before
            assert (await cluster.exec("a", "ls", "/memory", check=True)).stdout == ""

    podwire.run(main, time="virtual")


def test_the_files_go_however_the_pod_ends() -> None:
    async def main() -> None:
        async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
            for name in ("deleted", "deleted-while-down", "forced-while-down", "stays"):
                await start_writer(cluster, name)
            await start_writer(cluster, "finished", restartPolicy="Never")
            assert len(await pod_directories(cluster)) == 5

            await cluster.delete("pod/deleted")
            await cluster.exec("finished", "touch", "/disk/done")
            await cluster.until(lambda: pod_directories(cluster), lambda found: len(found) == 3)
            async with cluster.crash("node-0"):
                await cluster.delete("pod/deleted-while-down")
                api = cluster._api.client
                await api.delete(PODS, "default", "forced-while-down", grace_period_s=0)
            left = [(await cluster.get("pod/stays"))["metadata"]["uid"]]
            await cluster.until(lambda: pod_directories(cluster), lambda found: found == left)

    podwire.run(main, time="virtual")
