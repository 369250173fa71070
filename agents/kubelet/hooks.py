"""Runs the postStart and preStop hooks of containers (pkg/kubelet/lifecycle/handlers.go)."""

from __future__ import annotations

import asyncio
import ssl
from typing import TYPE_CHECKING

from podwire.agents.kubelet.core.texts import EXECUTABLE_NOT_FOUND
from podwire.agents.kubelet.http_get import HttpGet, RedirectError
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.shell.context import Buffer, os_error_text
from podwire.emulator.userland.shell.http import BadReplyError, EmptyReplyError, ShortBodyError

if TYPE_CHECKING:
    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.core.spec import HookSpec, PodSpec
    from podwire.emulator.net.aio.stack import StackNetwork


async def run_hook(
    hook: HookSpec, pod: PodSpec, container: Container, node: StackNetwork, version: str
) -> str:
    """Run a hook to its end; returns why it failed, "" if it did not.

    ``node`` is the node's network and ``version`` the kubelet's.
    """
    what = f'for Container "{container.spec.name}" in Pod "{pod.full_name}" failed - error:'
    match hook.action:
        case "exec":
            command = [str(word) for word in hook.detail.get("command") or ()]
            output = Buffer()
            cause = await _exec(command, container, output)
            if not cause:
                return ""
            message = output.data.decode("utf-8", "replace")
            return (
                f'Exec lifecycle hook ([{" ".join(command)}]) {what} {cause}, message: "{message}"'
            )
        case "httpGet":
            request = HttpGet.of(hook.detail, container)
            cause = await _http(request, node, version)
            return f"HTTP lifecycle hook ({request.path}) {what} {cause}" if cause else ""
        case "sleep":
            await asyncio.sleep(float(hook.detail.get("seconds") or 0))
            return ""
    return f"Cannot run handler: invalid handler: {hook.action}"


async def _exec(command: list[str], container: Container, output: Buffer) -> str:
    if not command or not container.can_execute(command[0]):
        return EXECUTABLE_NOT_FOUND.format(command[0] if command else "")
    code = await container.execute(
        command, stdin=None, stdout=output, stderr=output, interrupt=asyncio.Event()
    )
    return f"command '{' '.join(command)}' exited with {code}: " if code else ""


async def _http(request: HttpGet, node: StackNetwork, version: str) -> str:
    """Send the request; return the reason for a failure, or "" for a response of any status."""
    try:
        try:
            await request.send(node, "kube-lifecycle", version)
        except ssl.SSLError:
            # The server may not speak TLS, so retry over plain HTTP.
            await request._replace(scheme="http").send(node, "kube-lifecycle", version)
    except EmptyReplyError, BadReplyError, ShortBodyError:
        return f'Get "{request.url}": EOF'
    except RedirectError as error:
        return f'Get "{request.url}": {error}'
    except OSError as error:
        text = os_error_text(error).lower()
        address = join_host_port(request.host, request.port)
        return f'Get "{request.url}": dial tcp {address}: connect: {text}'
    return ""
