"""A command with a terminal, for a client that speaks SPDY like the real API server."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

from aiohttp import web

from podwire.agents.kubelet.api.exec_stream import Window, serve_streams
from podwire.emulator.kube.apimachinery.pod_options import PodAttachOptions
from tests.support.spdy_client import SpdyClient
from tests.support.waiting import DEADLINE_S

if TYPE_CHECKING:
    from podwire.emulator.userland.program_io import ByteSink

REQUEST = (
    b"POST /exec?input=1&output=1&tty=1 HTTP/1.1\r\nHost: kubelet\r\nContent-Length: 0\r\n"
    b"Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: v5.channel.k8s.io\r\n"
    b"X-Stream-Protocol-Version: v4.channel.k8s.io\r\n\r\n"
)
ERROR, STDIN, STDOUT, RESIZE = 1, 3, 5, 7


async def handle(request: web.Request) -> web.StreamResponse:
    window = Window()

    async def command(
        stdin: asyncio.StreamReader | None, stdout: ByteSink, stderr: ByteSink, _: asyncio.Event
    ) -> int:
        assert stdin is not None
        window.follow(lambda columns, rows: stdout.write(b"%dx%d " % (columns, rows)))
        stderr.write(await stdin.read())
        return 7

    options = PodAttachOptions.from_kubelet(request.query)
    return await serve_streams(request, options, command, window=window)


async def test_sizes_input_output_and_the_exit_code() -> None:
    app = web.Application()
    app.router.add_post("/exec", handle)
    runner = web.AppRunner(app)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        reader, writer = await asyncio.open_connection(*runner.addresses[0])
        client = SpdyClient()
        async with asyncio.timeout(DEADLINE_S):
            writer.write(REQUEST)
            head = await reader.readuntil(b"\r\n\r\n")
            assert head.startswith(b"HTTP/1.1 101 ")
            assert b"X-Stream-Protocol-Version: v4.channel.k8s.io\r\n" in head
            streams = {"error": ERROR, "stdin": STDIN, "stdout": STDOUT, "resize": RESIZE}
            for name, stream in streams.items():
                writer.write(client.open(stream, streamtype=name))
            writer.write(client.send(RESIZE, b'{"Width":80,"Height":24}\n'))
            writer.write(client.send(RESIZE, b'{"Width":100,"Height":30}\n'))
            writer.write(client.send(STDIN, b"typed", end=True))
            while ERROR not in client.ended:
                data = await reader.read(4096)
                assert data, "the connection closed before the result"
                client.receive(data)
        writer.close()
    finally:
        await runner.cleanup()
    assert client.data[STDOUT] == b"80x24 100x30 typed"
    assert json.loads(client.data[ERROR])["details"]["causes"][0]["message"] == "7"
