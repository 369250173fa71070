"""Logs, exec, attach, port-forward and proxies, with a stock kubectl and with Podwire's clients."""

from __future__ import annotations

import asyncio
import contextlib
import os
import pty
import random
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import aiohttp
import pytest

from tests.support.client_versions import FOLDER
from tests.support.waiting import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire import Cluster

# Preferably of the server's version; ``make clients`` installs it.
_MATCHING: Final = FOLDER / "kubectl-1.34/bin/kubectl"
KUBECTL: Final = _MATCHING if _MATCHING.exists() else Path(sys.executable).parent / "kubectl"
PODS: Final = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 1
  containers:
  - {name: box, image: busybox, command: [sh, -c, "echo started; sleep infinity"]}
  - {name: web, image: nginx}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
"""
TALKER: Final = "echo first; until test -e /go; do sleep 0.1; done; echo second; sleep infinity"
# More than the buffers on the way hold.
LARGE_BYTES: Final = 2 * 1024 * 1024
CONCURRENT_CONNECTIONS: Final = 20


class Result(NamedTuple):
    code: int | None
    stdout: bytes
    stderr: str


class Kubectl:
    """A kubectl for one namespace; ``transport`` is websocket, spdy, or podwire for Podwire's."""

    def __init__(self, cluster: Cluster, namespace: str, transport: str) -> None:
        self._argv = [str(KUBECTL), "-n", namespace]
        if transport == "podwire":
            podwire = [sys.executable, "-m", "podwire", "kubectl", "--name", cluster.name]
            self._argv = [*podwire, "--builtin", "-n", namespace]
        self._env = {**os.environ, "KUBECONFIG": str(cluster.kubeconfig)}
        for feature in ("REMOTE_COMMAND", "PORT_FORWARD"):
            self._env[f"KUBECTL_{feature}_WEBSOCKETS"] = str(transport == "websocket").lower()

    @contextlib.asynccontextmanager
    async def running(
        self, *words: str, stdin: int = asyncio.subprocess.PIPE
    ) -> AsyncIterator[asyncio.subprocess.Process]:
        """Run a command during the block, with pipes for its output."""
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            *self._argv, *words, env=self._env, stdin=stdin, stdout=pipe, stderr=pipe
        )
        try:
            async with asyncio.timeout(DEADLINE_S):
                yield process
        finally:
            if process.returncode is None:
                process.kill()
                await process.communicate()

    async def __call__(self, *words: str, stdin: bytes = b"") -> Result:
        async with self.running(*words) as process:
            stdout, stderr = await process.communicate(stdin)
        return Result(process.returncode, stdout, stderr.decode())


async def start_pod(cluster: Cluster, namespace: str, node: str = "node-1") -> None:
    """Start the pod and Service ``web``."""
    await cluster.apply(PODS.replace("NODE", node), namespace=namespace)
    await cluster.wait("pod/web", namespace=namespace)


async def check_python_api(cluster: Cluster, namespace: str) -> None:
    assert await cluster.logs("web", container="box", namespace=namespace) == "started\n"
    result = await cluster.exec(
        "web", "sh", "-c", "cat; exit 3", stdin="in", container="box", namespace=namespace
    )
    assert (result.exit_code, result.stdout) == (3, "in")


async def check_exec(kubectl: Kubectl) -> None:
    """Standard input and its end, both outputs, the exit code, and a large transfer."""
    data = random.Random(1).randbytes(LARGE_BYTES)
    script = "cat; echo warning >&2; exit 3"
    result = await kubectl("exec", "-i", "web", "-c", "box", "--", "sh", "-c", script, stdin=data)
    assert (result.code, result.stderr) == (3, "warning\ncommand terminated with exit code 3\n")
    assert result.stdout == data


async def check_port_forward(kubectl: Kubectl) -> None:
    """Concurrent connections, and the error for a closed port."""
    async with kubectl.running("port-forward", "--address=127.0.0.1", "web", ":80", ":81") as child:
        assert child.stdout is not None
        assert child.stderr is not None
        urls = {}
        for _ in range(2):
            line = (await child.stdout.readline()).decode()
            found = re.fullmatch(r"Forwarding from (\S+) -> (\d+)\n", line)
            assert found, line or await child.stderr.read()
            urls[found[2]] = f"http://{found[1]}/"
        async with aiohttp.ClientSession() as session:

            async def fetch(url: str) -> str:
                async with session.get(url) as response:
                    return await response.text()

            pages = await asyncio.gather(
                *(fetch(urls["80"]) for _ in range(CONCURRENT_CONNECTIONS))
            )
            assert all("Welcome to nginx" in page for page in pages)
            with pytest.raises(aiohttp.ClientError):
                await fetch(urls["81"])
        await child.stderr.readuntil(b"127.0.0.1:81: connect: connection refused")


async def check_proxies(kubectl: Kubectl, namespace: str) -> None:
    base = f"/api/v1/namespaces/{namespace}"
    for target in ("pods/web:80", "services/web"):
        result = await kubectl("get", "--raw", f"{base}/{target}/proxy/")
        assert b"Welcome to nginx" in result.stdout, result.stderr
    closed = await kubectl("get", "--raw", f"{base}/pods/web:81/proxy/")
    assert ":81: connect: connection refused" in closed.stderr
    assert b'"PodList"' in (await kubectl("get", "--raw", "/api/v1/nodes/node-1/proxy/pods")).stdout


async def check_following(kubectl: Kubectl) -> None:
    """``logs -f`` shows a line that is written after it has started."""
    await kubectl("run", "talker", "--image=busybox", "--", "sh", "-c", TALKER)
    await kubectl("wait", "--for=condition=Ready", "pod/talker")
    async with kubectl.running("logs", "-f", "talker") as child:
        assert child.stdout is not None
        assert await child.stdout.readline() == b"first\n"
        await kubectl("exec", "talker", "--", "touch", "/go")
        assert await child.stdout.readline() == b"second\n"
    await kubectl("delete", "pod", "talker", "--now")


async def check_terminal(kubectl: Kubectl, *words: str) -> None:
    """A command that attaches a shell to a terminal."""
    keyboard, terminal = pty.openpty()
    try:
        async with kubectl.running(*words, stdin=terminal) as child:
            assert child.stdout is not None
            await child.stdout.readuntil(b"# ")
            os.write(keyboard, b"echo $((6 * 7))\r")
            await child.stdout.readuntil(b"42\r\n")
            os.write(keyboard, b"exit\r")
            await child.communicate()
            assert child.returncode == 0
    finally:
        os.close(keyboard)
        os.close(terminal)


async def check_copy(kubectl: Kubectl, directory: Path) -> None:
    sent, received = directory / "sent", directory / "received"
    sent.write_bytes(random.Random(2).randbytes(LARGE_BYTES))
    assert (await kubectl("cp", "-c", "box", str(sent), "web:/tmp/file")).code == 0
    assert (await kubectl("cp", "-c", "box", "web:/tmp/file", str(received))).code == 0
    assert received.read_bytes() == sent.read_bytes()
