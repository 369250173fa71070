"""Programs of images in pods of one node, with names for them, in virtual time."""

from __future__ import annotations

import asyncio
import itertools
import random
import socket
from collections import Counter
from typing import TYPE_CHECKING, Any, cast

from podwire.emulator.base import linux
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.http import Exchange
from podwire.emulator.userland.workloads.context import ContainerContext
from tests.support.net.bridged_pods import LIMIT_S, BridgedPods, run_scenario

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.emulator.base.http_head import Head


class ImagePod:
    """A running container."""

    def __init__(self, ctx: ContainerContext, task: asyncio.Task[int], ip: str) -> None:
        self._ctx = ctx
        self._task = task
        self.ip = ip

    @property
    def log(self) -> str:
        """What the program wrote to both streams."""
        return cast("Buffer", self._ctx.stdout).text

    async def ended(self) -> int:
        """Wait for the program to exit by itself, and return its exit code."""
        async with asyncio.timeout(LIMIT_S):
            return await self._task

    async def stop(self) -> int:
        """Send SIGTERM; the exit code."""
        self._ctx.stop.set()
        async with asyncio.timeout(2):
            return await self._task


class ImagePods(BridgedPods):
    """A bridge with pods.

    ``services`` has the addresses of each name, used round-robin; ``mounted`` has the files that
    containers get in addition to those of their image, with their times.
    """

    def __init__(self) -> None:
        super().__init__()
        self.services: dict[str, list[str]] = {}
        self.mounted: dict[str, tuple[bytes, float]] = {}
        self._turns: Counter[str] = Counter()
        self._hosts = itertools.count(2)
        host = next(self._hosts)
        self.client = self.add_network(host, self._resolve)
        self.client_ip = f"10.2.59.{host}"
        self._pods: list[ImagePod] = []

    def run(self, image: str, *argv: str, **env: str) -> ImagePod:
        """Start a container."""
        found = default_registry().resolve(image).image
        host = next(self._hosts)
        ip, output = f"10.2.59.{host}", Buffer()
        ctx = ContainerContext(
            argv=argv or (*found.entrypoint, *found.cmd),
            env={**found.env, **env},
            hostname=f"pod-{host}",
            addresses=("127.0.0.1", ip),
            network=self.add_network(host, self._resolve),
            files=MemoryFiles(self.clock.time, files={**found.files, **self.mounted}),
            stdout=output,
            stderr=output,
            stdin=None,
            stop=asyncio.Event(),
            clock=self.clock,
            rng=random.Random(host),
            run=cast("Any", None),
        )
        program = found.programs[ctx.argv[0].rpartition("/")[2]]
        task = asyncio.ensure_future(program(ctx))
        self._pods.append(ImagePod(ctx, task, ip))
        return self._pods[-1]

    async def _resolve(self, name: str) -> list[str]:
        found = self.services.get(name)
        if not found:
            raise socket.gaierror(linux.EAI_NONAME, "Name does not resolve")
        self._turns[name] += 1
        return [found[self._turns[name] % len(found)]]

    async def ask(
        self, pod: ImagePod, target: str, method: str = "GET", body: bytes = b"", port: int = 80
    ) -> tuple[Head, bytes]:
        """Send a request from another pod; return the response's head and body."""
        async with asyncio.timeout(LIMIT_S), Exchange(self.client, pod.ip, port) as exchange:
            await exchange.connect()
            headers = [("Host", pod.ip), ("Content-Length", str(len(body)))]
            await exchange.send(method, target, headers, body)
            head = await exchange.head()
            return head, b"".join([part async for part in exchange.body(method, head)])

    async def close(self) -> None:
        """Stop what still runs."""
        for pod in self._pods:
            if not pod._task.done():
                await pod.stop()
        await asyncio.sleep(0.1)  # their connections close


def in_virtual_time(scenario: Callable[[ImagePods], Coroutine[Any, Any, None]]) -> None:
    """Run a scenario in virtual time."""
    run_scenario(ImagePods, scenario)
