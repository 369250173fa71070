"""The same programs, as processes and as served code, leave the same results when they die."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

import podwire
from podwire import Cluster
from podwire.emulator.kube.client.resource import PODS
from tests.support import mortal_programs

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

# A step is a method of the subject, a command that the peer sends, or "receive" for one byte.
STEPS = {
    "stream": (
        "a kill",
        "a terminate a expire",
        "stop a resume kill",
        "stop kill",
        "stop a kill",
        "x",
    ),
    "protocol": ("a kill", "x"),
    "thread": ("a kill", "stop a resume kill", "stop a kill", "x"),
    "selecting": ("a kill", "stop a kill"),
    "watching": ("stop a resume kill", "stop a kill", "x"),
    "nonreading_stream": ("a kill",),
    "nonreading_thread": ("kill", "a kill"),
    "draining": ("terminate receive a x",),
    "returning": ("a terminate", "stop terminate resume"),
    "exiting": ("a terminate",),
    "cancelling": ("a terminate",),
    "removing": ("terminate a x",),
    "blocking": ("terminate",),
}


class Result(NamedTuple):
    received: bytes
    end: str
    disk: str
    exit_code: int


def take_notes(disk: Path) -> str:
    notes = disk.read_text() if disk.exists() else ""
    disk.unlink(missing_ok=True)
    return notes


class Process:
    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process

    async def delivered(self) -> None:
        """Loopback delivers during the call that sends."""

    async def stop(self) -> None:
        self._process.send_signal(signal.SIGSTOP)
        await asyncio.to_thread(os.waitid, os.P_PID, self._process.pid, os.WSTOPPED | os.WNOWAIT)

    async def resume(self) -> None:
        self._process.send_signal(signal.SIGCONT)

    async def kill(self) -> None:
        self._process.kill()

    async def terminate(self) -> None:
        # A handler that sets an Event deadlocks if it interrupts the start of its wait.
        while await self._is_executing():
            await asyncio.sleep(0.01)
        self._process.terminate()

    async def _is_executing(self) -> bool:
        command = ["ps", "-o", "state=", "-p", str(self._process.pid)]
        return (await asyncio.to_thread(subprocess.check_output, command)).startswith((b"R", b"D"))

    expire = kill

    async def exit_code(self) -> int:
        code = await self._process.wait()
        return code if code >= 0 else 128 - code


class Pod:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._hanging = contextlib.AsyncExitStack()
        self._is_deleted = False
        self._api = cluster._api.client

    async def delivered(self) -> None:
        """Wait until the pod's kernel has acknowledged what the peer has sent."""
        while True:
            sockets = (await self._cluster.exec("peer", "netstat", "-tn")).stdout.splitlines()
            if all(each.split()[2] == "0" for each in sockets if "ESTABLISHED" in each):
                return
            await asyncio.sleep(0.01)

    async def stop(self) -> None:
        await self._hanging.enter_async_context(self._cluster.hang("pod/app"))

    async def resume(self) -> None:
        await self._hanging.aclose()

    async def kill(self) -> None:
        async with self._cluster.crash("pod/app"):
            await self.resume()

    async def terminate(self) -> None:
        self._is_deleted = True
        await self._set_finalizers(["example.com/exit-code"])
        await self._cluster.delete("pod/app")

    async def expire(self) -> None:
        await self._api.delete(PODS, "default", "app", grace_period_s=1)

    async def _set_finalizers(self, names: list[str]) -> None:
        await self._api.patch(PODS, "default", "app", {"metadata": {"finalizers": names}})

    async def exit_code(self) -> int:
        if self._is_deleted:
            exited = "jsonpath={.status.containerStatuses[0].state.terminated.reason}"
            ended = await self._cluster.wait("pod/app", exited, timeout=60)
            await self._set_finalizers([])
            assert ended is not None
            return int(ended["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"])
        status = "jsonpath={.status.containerStatuses[0].restartCount}=1"
        await self._cluster.wait("pod/app", status, timeout=60)
        pod = await self._cluster.wait("pod/app")
        assert pod is not None
        return int(pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"])


async def play(subject: Any, accepted: asyncio.Queue[Any], program: str, steps: str) -> Any:
    """Act as the peer; return what it has received, how the stream ended, and the exit code."""
    reader, writer = await accepted.get()
    received, is_stopped = await reader.readexactly(len(mortal_programs.GREETING)), False
    for step in steps.split():
        if len(step) == 1:
            writer.write(step.encode())
            await subject.delivered()
        elif step != "receive":
            await getattr(subject, step)()
            is_stopped = step == "stop"
        if "nonreading" not in program and step in ("a", "resume", "receive") and not is_stopped:
            received += await reader.readexactly(1)
    try:
        received, end = received + await reader.read(), "FIN"
    except ConnectionResetError:
        end = "RST"
    writer.close()
    return received, end, await subject.exit_code()


async def as_process(program: str, steps: str, disk: Path) -> Result:
    accepted: asyncio.Queue[Any] = asyncio.Queue()
    server = await asyncio.start_server(lambda *ends: accepted.put_nowait(ends), "127.0.0.1", 0)
    arguments = (program, *map(str, server.sockets[0].getsockname()), disk)
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-IS", mortal_programs.__file__, *arguments
    )
    try:
        async with asyncio.timeout(60):
            received, end, code = await play(Process(process), accepted, program, steps)
    finally:
        server.close()
        if process.returncode is None:
            process.kill()
            await process.wait()
    return Result(received, end, take_notes(disk), code)


async def as_pod(cluster: Cluster, program: str, steps: str, disk: Path) -> Result:
    await cluster.apply(PEER)
    await cluster.wait("pod/peer")
    accepted: asyncio.Queue[Any] = asyncio.Queue()
    server = await cluster.network("peer").start_server(
        lambda *ends: accepted.put_nowait(ends), "0.0.0.0", 0
    )
    address = (await cluster.get("pod/peer"))["status"]["podIP"], server.address[1]
    main, tasks = getattr(mortal_programs.Program(*address, str(disk)), program), []

    async def handler(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()

    async def start() -> Any:
        if not tasks:  # the process is not restarted either
            tasks.append(asyncio.create_task(main()))
        return handler

    served, port = (main, None) if "terminate" in steps else (start, 80)
    async with asyncio.timeout(120), cluster.serve(served, name="app", port=port, grace_period=99):
        received, end, code = await play(Pod(cluster), accepted, program, steps)
    server.close()
    return Result(received, end, take_notes(disk), code)


PEER = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "peer"},
    "spec": {"containers": [{"name": "main", "image": "busybox", "command": ["sleep", "9999"]}]},
}


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    cluster = Cluster(nodes=1, dns=False).start()
    yield cluster
    cluster.stop()


@pytest.mark.parametrize("program", STEPS)
def test_served_code_ends_like_a_process(running: Cluster, tmp_path: Path, program: str) -> None:
    disk = tmp_path / "disk"

    async def in_pods(cluster: Cluster) -> dict[str, Result]:
        return {steps: await as_pod(cluster, program, steps, disk) for steps in STEPS[program]}

    async def simulated() -> dict[str, Result]:
        async with Cluster(nodes=1, dns=False, time="virtual") as cluster:
            return await in_pods(cluster)

    expected = {steps: asyncio.run(as_process(program, steps, disk)) for steps in STEPS[program]}
    assert podwire.run(simulated, time="virtual") == expected
    assert podwire.run(lambda: in_pods(running)) == expected
