"""exec's WebSocket between a client and the kubelet."""

from __future__ import annotations

from aiohttp import ClientSession, WSMsgType, web

from podwire.agents.apiserver.proxy.streams import serve_websocket
from podwire.emulator.kube.streaming.channels import V1, V4

OUTPUT = b"\x02bad\n"


async def _kubelet(request: web.Request) -> web.WebSocketResponse:
    socket = web.WebSocketResponse()
    await socket.prepare(request)
    await socket.send_bytes(OUTPUT)
    await socket.send_bytes(b'\x03{"status":"Success"}')
    await socket.close()
    return socket


async def _apiserver(request: web.Request) -> web.StreamResponse:
    async with (
        ClientSession() as session,
        session.ws_connect(request.url.with_path("/kubelet")) as kubelet,
    ):
        return await serve_websocket(request, V1 if "old" in request.query else V4, kubelet)


async def test_output_waits_until_the_client_reads() -> None:
    app = web.Application()
    app.add_routes([web.get("/kubelet", _kubelet), web.get("/exec", _apiserver)])
    runner = web.AppRunner(app)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        host, port = runner.addresses[0]
        async with (
            ClientSession() as session,
            session.ws_connect(f"http://{host}:{port}/exec", autoping=False) as socket,
        ):
            asked = await socket.receive()
            assert asked.type is WSMsgType.PING
            await socket.ping(b"ours")
            assert (await socket.receive()).type is WSMsgType.PONG
            await socket.pong(asked.data)
            assert (await socket.receive()).data == OUTPUT
            assert (await socket.receive()).data == b'\x03{"status":"Success"}'
        async with (
            ClientSession() as session,
            session.ws_connect(f"http://{host}:{port}/exec?old=1") as socket,
        ):
            assert [message.data async for message in socket] == [OUTPUT, b"\x03"]
    finally:
        await runner.cleanup()
