"""jmalloc/echo-server: echoes the request, over HTTP and WebSocket."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from aiohttp import WSMsgType, web

from podwire.emulator.base.http_forwarding import canonical_name
from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import (
    MAX_BODY_BYTES,
    Response,
    body_of,
    client_of,
)
from podwire.emulator.userland.workloads.image import Image

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

_UNUSED_VARIABLES: Final = "LOG_HTTP_HEADERS SEND_HEADER_ SEND_SERVER_HOSTNAME WEBSOCKET_ROOT"
_PAGE: Final = """\
<!DOCTYPE html>
<title>websocket</title>
<p>{name}</p>
<form><input name="text" autofocus> <button>Send</button></form>
<pre></pre>
<script>
const log = document.querySelector("pre");
const socket = new WebSocket(location.origin.replace("http", "ws"));
const say = text => { log.textContent += text + "\\n"; };
socket.onopen = () => say("connected");
socket.onclose = () => say("disconnected");
socket.onmessage = event => say("< " + event.data);
document.querySelector("form").onsubmit = event => {
  event.preventDefault();
  socket.send(event.target.text.value);
  say("> " + event.target.text.value);
};
</script>
"""


def _dump(data: bytes) -> str:
    """Bytes as Go's ``hex.Dump`` shows them."""
    lines = []
    for offset in range(0, len(data), 16):
        part = data[offset : offset + 16]
        cells = [f"{byte:02x} " for byte in part] + ["   "] * (16 - len(part))
        text = "".join(chr(byte) if 32 <= byte <= 126 else "." for byte in part)
        lines.append(f"{offset:08x}  {''.join(cells[:8])} {''.join(cells[8:])} |{text}|")
    return "\n".join(lines)


async def echo_server(ctx: ContainerContext) -> int:
    """Answer on $PORT (8080); /.ws is a page that uses the WebSocket."""

    async def converse(request: web.BaseRequest, client: str) -> web.StreamResponse:
        socket = web.WebSocketResponse(max_msg_size=MAX_BODY_BYTES)
        await socket.prepare(request)
        ctx.print(f"{client} | upgraded to websocket")
        await socket.send_str(f"Request served by {ctx.hostname}")
        async for message in socket:
            if message.type is WSMsgType.TEXT:
                ctx.print(f"{client} | txt | {message.data}")
                await socket.send_str(message.data)
            elif message.type is WSMsgType.BINARY:
                ctx.print(f"{client} | bin | {len(message.data)} byte(s)")
                await socket.send_bytes(message.data)
        ctx.print(f"{client} | websocket: close {socket.close_code}")
        return socket

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        client = client_of(request)
        summary = f"{client} | {request.method} {request.raw_path}"
        body = b""
        if ctx.env.get("LOG_HTTP_BODY"):
            body = await body_of(request)
            ctx.print(f"--------  {summary}")
            if body:
                ctx.print(_dump(body))
        else:
            ctx.print(summary)
        if web.WebSocketResponse().can_prepare(request):
            return await converse(request, client)
        if request.path == "/.ws":
            page = _PAGE.replace("{name}", ctx.hostname)
            return Response(body=page.encode(), headers={"Content-Type": "text/html"})
        version = request.version
        host = request.headers.get("Host", "")
        lines = [
            f"Request served by {ctx.hostname}",
            "",
            f"HTTP/{version.major}.{version.minor} {request.method} {request.raw_path}",
            "",
            f"Host: {host}",
            *(
                f"{canonical_name(name)}: {value}"
                for name, value in request.headers.items()
                if name.lower() != "host"
            ),
            "",
            "",
        ]
        answer = to_bytes("\n".join(lines)) + (body or await body_of(request))
        return Response(body=answer, headers={"Content-Type": "text/plain"})

    port = int(ctx.env.get("PORT") or "8080")
    ctx.print(f"Echo server listening on port {port}.")
    return await listen_and_serve(ctx, handle, port)


IMAGE: Final = Image(
    names=("jmalloc/echo-server",),
    size_bytes=6_700_000,
    entrypoint=("/bin/echo-server",),
    exposed_ports=("8080/tcp",),
    programs={"echo-server": checked(echo_server, variables=_UNUSED_VARIABLES)},
    summary="echoes the request, over HTTP and WebSocket",
)
