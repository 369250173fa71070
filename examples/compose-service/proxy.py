"""Makes a Compose service a Service of the cluster, with the same name and TCP port.

Usage: proxy.py NAME PORT

Served code can open TCP connections only within the cluster.  So the pod passes each connection
through a Unix socket to code outside the pod, which connects to the container.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys

import podwire

SOCKET = "/tmp/proxy.sock"
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
        writer.write_eof()
    except OSError:
        writer.transport.abort()


async def relay(client: Connection, server: Connection) -> None:
    (from_client, to_client), (from_server, to_server) = client, server
    with contextlib.closing(to_client), contextlib.closing(to_server):
        await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))


async def main(name: str, port: int) -> None:
    async def in_pod(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await relay((reader, writer), await asyncio.open_unix_connection(SOCKET))

    async def outside(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            server = await asyncio.open_connection(name, port)
        except OSError as error:
            print(f"cannot connect to {name}:{port}: {error}")
            writer.close()
        else:
            await relay((reader, writer), server)

    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with (
        await asyncio.start_unix_server(outside, SOCKET),
        podwire.Cluster.attach("podwire") as cluster,
        cluster.serve(in_pod, name=name, port=port, kind="Deployment"),
    ):
        print(f"pods can connect to {name}:{port}")
        await stop.wait()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2])))
