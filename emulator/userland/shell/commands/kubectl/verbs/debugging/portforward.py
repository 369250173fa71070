"""kubectl port-forward: forwards ports of the machine to a pod."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.emulator.base import task_order
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.base.task_groups import start_if_open
from podwire.emulator.kube.apimachinery.hostports import container_ports
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.shell.commands.kubectl.podnames import pod_named
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import Verb
from podwire.emulator.userland.shell.context import READ_BYTES, os_error_text, whole_number

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

PROTOCOLS: Final = ("v4.channel.k8s.io",)
DATA, ERROR, CLOSE = 0, 1, 255
# Each channel begins with the port's number.
PORT_BYTES: Final = 2


async def forward(kube: Session) -> int:
    """Serve until Ctrl-C; each connection has a separate WebSocket."""
    name, *words = kube.args.words or [""]
    if not words:
        raise UsageError(
            "TYPE/NAME and list of ports are required for port-forward\n"
            "See 'kubectl port-forward -h' for help and examples"
        )
    pod, _ = await pod_named(kube, name)
    phase = (pod.get("status") or {}).get("phase")
    if phase != "Running":
        raise UsageError(
            f"unable to forward port because pod is not running. Current status={phase}"
        )
    service: Object = {}
    if name.partition("/")[0] in ("svc", "service", "services"):
        service = await kube.request(
            "GET", f"/api/v1/namespaces/{kube.namespace}/services/{name.partition('/')[2]}"
        )
    path = PODS.path(pod["metadata"]["namespace"], pod["metadata"]["name"], "portforward")
    host = kube.args.text("address", "127.0.0.1").replace("localhost", "127.0.0.1")
    async with asyncio.TaskGroup() as group, contextlib.AsyncExitStack() as stack:
        for word in words:
            local_text, colon, remote_text = word.partition(":")
            remote = _target(remote_text if colon else local_text, pod, service)
            local = whole_number(local_text) if local_text else 0
            if local is None:
                raise UsageError(f"invalid port format '{word}'")

            def connected(
                reader: asyncio.StreamReader, writer: asyncio.StreamWriter, remote: int = remote
            ) -> None:
                kube.ctx.out(f"Handling connection for {writer.get_extra_info('sockname')[1]}\n")
                work = _carry(kube, path, remote, reader, writer)
                if start_if_open(group, work, name="forward") is None:
                    writer.close()

            try:
                server = await kube.ctx.network.start_server(connected, host, local)
            except OSError as error:
                raise UsageError(
                    f"unable to listen on port {local}: {os_error_text(error).lower()}"
                ) from None
            stack.callback(server.close)
            bound = local or server.address[1]
            kube.ctx.out(f"Forwarding from {join_host_port(host, bound)} -> {remote}\n")
            await kube.ctx.stdout.drain()
        await asyncio.get_running_loop().create_future()
    return 0


def _target(text: str, pod: Object, service: Object) -> int:
    """The container's port that a number or name means; those of a Service are its own."""
    wanted: Any = whole_number(text) or text
    for port in (service.get("spec") or {}).get("ports") or ():
        if wanted in (port["port"], port.get("name")):
            wanted = port.get("targetPort") or port["port"]
            break
    else:
        if service:
            raise UsageError(f"Service {service['metadata']['name']} does not have a service port "
                             f"{text}")  # fmt: skip
    for declared in container_ports(pod["spec"]):
        if declared.get("name") == wanted:
            return int(declared["containerPort"])
    if not isinstance(wanted, int):
        raise UsageError(f"Pod '{pod['metadata']['name']}' does not have a named port '{text}'")
    return wanted


async def _carry(
    kube: Session,
    path: str,
    port: int,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    """Pass one connection on."""
    try:
        params = [("ports", str(port))]
        async with await kube.client.web_socket(path, params=params, protocols=PROTOCOLS) as socket:
            sending = asyncio.create_task(_send(reader, socket), name="forward.send")
            try:
                await _receive(kube, port, socket, writer)
            finally:
                sending.cancel()
                await task_order.join(sending)
    except (aiohttp.ClientError, OSError) as error:
        kube.ctx.err(f"error: lost connection to pod: {error}\n")
    finally:
        writer.close()


async def _send(reader: asyncio.StreamReader, socket: aiohttp.ClientWebSocketResponse) -> None:
    while data := await reader.read(READ_BYTES):
        await socket.send_bytes(bytes((DATA,)) + data)
    await socket.send_bytes(bytes((CLOSE, DATA)))


async def _receive(
    kube: Session,
    port: int,
    socket: aiohttp.ClientWebSocketResponse,
    writer: asyncio.StreamWriter,
) -> None:
    began = set[int]()
    async for message in socket:
        if message.type is not aiohttp.WSMsgType.BINARY or not message.data:
            continue
        channel, data = message.data[0], message.data[1:]
        if channel not in began:
            began.add(channel)
            data = data[PORT_BYTES:]
        if channel == ERROR and data:
            text = data.decode("utf-8", "replace").strip()
            kube.ctx.err(f"an error occurred forwarding {port} -> {port}: {text}\n")
            return
        if channel == DATA and data:
            writer.write(data)
            await writer.drain()


VERB: Final = Verb(
    forward,
    {"address": Option(), "pod-running-timeout": Option()},
    "kubectl port-forward (POD | TYPE/NAME) [LOCAL:]REMOTE …",
)
