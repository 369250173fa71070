"""Exchanges commands and journal lines with all containers of a node, through one pod."""

from __future__ import annotations

import asyncio
import shlex
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.client.resource import PODS
from podwire.testing.watches import until
from tests.generated.kubelet.clusters import IMAGE
from tests.generated.kubelet.pods.manifests import SHARED_MOUNT, SHARED_VOLUME
from tests.generated.kubelet.pods.scripts import JOURNAL, SHARED

if TYPE_CHECKING:
    from tests.generated.kubelet.clusters import JudgedCluster

PERIOD_S: Final = 2
START_TIMEOUT_S: Final = 300


class Journal:
    """``lines`` has the lines of each pod, which begin with a container's name."""

    def __init__(self, cluster: JudgedCluster, node: str) -> None:
        self.node = node
        self._pod = f"journal-{node}"
        self.lines: defaultdict[str, list[str]] = defaultdict(list)
        self._cluster = cluster
        self._unsent = [f"rm -f {SHARED}/*", f"touch {JOURNAL}"]
        self._exchanged = asyncio.Event()

    async def start(self) -> None:
        """Create the pod, and wait until it runs."""
        container = {"name": "main", "image": IMAGE, "command": ["sleep", "1000000"]}
        spec = {
            "nodeName": self.node,
            "automountServiceAccountToken": False,
            "containers": [{**container, "volumeMounts": [SHARED_MOUNT]}],
            "volumes": [SHARED_VOLUME],
        }
        await self._cluster.apply(
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": self._pod}, "spec": spec}
        )
        async with asyncio.timeout(START_TIMEOUT_S):
            await until(
                self._cluster.api,
                PODS,
                "default",
                lambda pods: pods[self._pod]["status"]["phase"] == "Running",
            )

    def send(self, pod: str, container: str, command: str) -> None:
        """Queue a command for a container."""
        self._unsent.append(f"echo {shlex.quote(command)} >{SHARED}/partial")
        self._unsent.append(f"mv {SHARED}/partial {SHARED}/{pod}.{container}")

    async def next_exchange(self) -> None:
        """Wait until the journal has been read again, which takes longer on a busy node."""
        await self._exchanged.wait()

    async def run(self) -> None:
        """Deliver commands and read new lines, until cancelled."""
        offset = 0
        while True:
            script = "\n".join((*self._unsent, f"tail -c +{offset + 1} {JOURNAL}"))
            self._unsent.clear()
            result = await self._cluster.exec(self._pod, "sh", "-ec", script)
            assert not result.stderr, result
            complete = result.stdout[: result.stdout.rfind("\n") + 1]
            offset += len(complete)
            for line in complete.splitlines():
                pod, _, text = line.partition(".")
                self.lines[pod].append(text)
            self._exchanged.set()
            self._exchanged.clear()
            await asyncio.sleep(PERIOD_S)
