"""Runs commands in pods and on nodes, for ``Cluster.exec``."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shlex
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.observed import Completed

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from podwire.emulator.host.control.node import NodeClient
    from podwire.emulator.host.control.node_messages import ExecInput
    from podwire.emulator.kube.client.rest import RestClient

# Version 5 of the protocol lets a client close stdin.
PROTOCOLS: Final = ("v5.channel.k8s.io",)
STDIN, STDOUT, STDERR, ERROR, CLOSE = 0, 1, 2, 3, 255
# An error quotes this many characters from the end of each stream, where the reason usually is.
MAX_QUOTED_OUTPUT: Final = 1000


async def run_in_pod(
    client: RestClient,
    namespace: str,
    pod: str,
    argv: Sequence[str],
    *,
    container: str = "",
    stdin: str = "",
) -> Completed:
    """Run a command as ``kubectl exec`` does; raises PodwireError if it cannot be started."""
    params = [("command", word) for word in argv]
    params += [(stream, "true") for stream in ("stdin", "stdout", "stderr")]
    params += [("container", container)] if container else []
    path = PODS.path(namespace, pod, "exec")
    try:
        socket = await client.web_socket(path, params=params, protocols=PROTOCOLS)
    except aiohttp.WSServerHandshakeError as error:
        await client.get(PODS, namespace, pod)  # raises if there is none
        raise PodwireError(f"{pod}: {error.message or 'its container is not running'}") from None
    output = {STDOUT: bytearray(), STDERR: bytearray()}
    code = None
    async with socket:
        if stdin:
            await socket.send_bytes(bytes((STDIN,)) + stdin.encode())
        await socket.send_bytes(bytes((CLOSE, STDIN)))
        async for message in socket:
            if message.type is not aiohttp.WSMsgType.BINARY or not message.data:
                continue
            if message.data[0] == ERROR:
                code = _exit_code(json.loads(message.data[1:]))
            elif message.data[0] in output:
                output[message.data[0]] += message.data[1:]
    if code is None:
        raise PodwireError(f"{pod}: the connection closed before the command had ended")
    return _completed(code, output[STDOUT], output[STDERR])


def _exit_code(status: dict[str, Any]) -> int:
    if status.get("status") == "Success":
        return 0
    for cause in (status.get("details") or {}).get("causes") or ():
        if cause.get("reason") == "ExitCode":
            return int(cause["message"])
    raise PodwireError(str(status.get("message")))


async def run_on_node(node: NodeClient, argv: Sequence[str], *, stdin: str = "") -> Completed:
    """Run a command as ``podwire exec`` does."""

    async def feed() -> AsyncIterator[ExecInput]:
        if stdin:
            yield {"stdin": stdin.encode()}
        yield {"stdin": b""}
        await asyncio.get_running_loop().create_future()

    output = {1: bytearray(), 2: bytearray()}
    code = 0
    async with contextlib.aclosing(node.exec(argv, feed())) as stream:
        async for item in stream:
            if "fd" in item:
                output[item["fd"]] += item["data"]
            elif "exit" in item:
                code = item["exit"]
    return _completed(code, output[1], output[2])


def check_exit_code(where: str, argv: Sequence[str], completed: Completed) -> None:
    """Raise PodwireError with the end of a command's output if the command has failed."""
    if completed.exit_code == 0:
        return
    lines = [f"{where}: {shlex.join(argv)} exited with {completed.exit_code}"]
    for name, output in (("stdout", completed.stdout), ("stderr", completed.stderr)):
        lines += [f"  {name}: {line}" for line in output[-MAX_QUOTED_OUTPUT:].splitlines()]
    raise PodwireError("\n".join(map(printable, lines)))


def _completed(code: int, out: bytearray, err: bytearray) -> Completed:
    return Completed(code, out.decode(errors="replace"), err.decode(errors="replace"))
