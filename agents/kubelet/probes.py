"""Runs one probe: HTTP, TCP, gRPC or exec, over the node's own network as the real kubelet does."""

from __future__ import annotations

import asyncio
import ssl
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.kubelet.core.texts import EXEC_FAILED, EXECUTABLE_NOT_FOUND
from podwire.agents.kubelet.http_get import HttpGet, RedirectError
from podwire.agents.kubelet.replaced_images import ONLY_BUILT_IN_COMMANDS
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.owner import CURRENT_OWNER, Owner
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.shell.context import READ_BYTES, Buffer, os_error_text
from podwire.emulator.userland.shell.http import BadReplyError, EmptyReplyError, ShortBodyError

if TYPE_CHECKING:
    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.core.spec import ProbeSpec
    from podwire.emulator.net.aio.stack import StackNetwork

# Bytes of a failing exec probe's output in the event (maxRespBodyLength).
MAX_OUTPUT_BYTES = 10 * 1024


class ProbeError(PodwireError):
    """The probe could not run, which is neither a success nor a failure."""


class ProbeResult(NamedTuple):
    """``output`` is the text of the Unhealthy event."""

    success: bool
    output: str


async def run_probe(
    probe: ProbeSpec, container: Container, node: StackNetwork, version: str
) -> ProbeResult:
    """Run the probe once within its timeout; ``version`` is the kubelet's, for the user agent."""
    port = probe.detail.get("port")
    if isinstance(port, str) and not container.spec.port(port):
        raise ProbeError(f'strconv.Atoi: parsing "{port}": invalid syntax')
    match probe.action:
        case "httpGet":
            return await _http(probe, container, node, version)
        case "tcpSocket":
            return await _tcp(probe, container, node)
        case "grpc":
            return await _grpc(probe, container, node)
        case "exec":
            return await _exec(probe, container)
    raise ProbeError(f"missing probe handler for {container.spec.name}: {probe.action}")


async def _http(
    probe: ProbeSpec, container: Container, node: StackNetwork, version: str
) -> ProbeResult:
    request = HttpGet.of(probe.detail, container)
    url = request.url
    try:
        async with asyncio.timeout(probe.timeout_s):
            status = await request.send(node, "kube-probe", version)
    except EmptyReplyError, BadReplyError, ShortBodyError:
        return ProbeResult(False, f'Get "{url}": EOF')
    except RedirectError as error:
        return ProbeResult(False, f'Get "{url}": {error}')
    except ssl.SSLError:
        text = "http: server gave HTTP response to HTTPS client"
        return ProbeResult(False, f'Get "{url}": {text}')
    except OSError as error:
        if isinstance(error, TimeoutError):
            return ProbeResult(
                False,
                f'Get "{url}": context deadline exceeded '
                "(Client.Timeout exceeded while awaiting headers)",
            )
        text = os_error_text(error).lower()
        address = join_host_port(request.host, request.port)
        return ProbeResult(False, f'Get "{url}": dial tcp {address}: connect: {text}')
    if 200 <= status < 400:
        return ProbeResult(True, "ok")
    return ProbeResult(False, f"HTTP probe failed with statuscode: {status}")


async def _tcp(probe: ProbeSpec, container: Container, node: StackNetwork) -> ProbeResult:
    host = probe.detail.get("host") or container.sandbox.ip
    port = container.spec.port(probe.detail.get("port"))
    try:
        async with asyncio.timeout(probe.timeout_s):
            _, writer = await node.open_connection(host, port)
    except TimeoutError:
        return ProbeResult(False, f"dial tcp {join_host_port(host, port)}: i/o timeout")
    except OSError as error:
        text = os_error_text(error).lower()
        return ProbeResult(False, f"dial tcp {join_host_port(host, port)}: connect: {text}")
    writer.close()
    return ProbeResult(True, "ok")


async def _grpc(probe: ProbeSpec, container: Container, node: StackNetwork) -> ProbeResult:
    # Few pods have such a probe, and HTTP/2 takes memory.
    from podwire.agents.kubelet.core.grpc_health import HealthCall

    host = container.sandbox.ip
    port = container.spec.port(probe.detail.get("port"))
    address = join_host_port(host, port)
    call = HealthCall(address, str(probe.detail.get("service") or ""))
    writer = None
    try:
        async with asyncio.timeout(probe.timeout_s):
            reader, writer = await node.open_connection(host, port)
            while call.response is None:
                writer.write(call.data_to_send())
                call.receive_data(await reader.read(READ_BYTES), now=node.loop.time())
    except TimeoutError:
        if writer is not None:
            text = f"timeout: health rpc did not complete within {probe.timeout_s:g}s"
            return ProbeResult(False, text)
        return ProbeResult(
            False,
            f'timeout: failed to connect service "{address}" within {probe.timeout_s:g}s: '
            "context deadline exceeded",
        )
    except OSError as error:
        text = os_error_text(error).lower()
        return ProbeResult(False, f'error: failed to connect service at "{address}": {text}')
    finally:
        if writer is not None:
            writer.close()
    return ProbeResult(*call.response)


async def _exec(probe: ProbeSpec, container: Container) -> ProbeResult:
    output = Buffer()
    command = [str(word) for word in probe.detail.get("command") or ()]
    if not command or not container.can_execute(command[0]):
        word = command[0] if command else ""
        limit = f"; {ONLY_BUILT_IN_COMMANDS}" if container.rule else ""
        raise _exec_error(EXEC_FAILED + EXECUTABLE_NOT_FOUND.format(word) + limit)
    # Faults count the packets of the command's sockets as the cluster's.
    caller = CURRENT_OWNER.get()
    CURRENT_OWNER.set(Owner("kubelet", 0, None, is_probe=True))
    try:
        async with asyncio.timeout(probe.timeout_s):
            code = await container.execute(
                command, stdin=None, stdout=output, stderr=output, interrupt=asyncio.Event()
            )
    except TimeoutError:
        return ProbeResult(False, f'command "{" ".join(command)}" timed out')
    finally:
        CURRENT_OWNER.set(caller)
    text = output.data[:MAX_OUTPUT_BYTES].decode("utf-8", "replace")
    # A real image's command turns out to be missing only when it is started.
    if code and text.startswith(EXEC_FAILED):
        raise _exec_error(text.strip())
    return ProbeResult(code == 0, text)


def _exec_error(cause: str) -> ProbeError:
    return ProbeError(f"rpc error: code = Unknown desc = failed to exec in container: {cause}")
