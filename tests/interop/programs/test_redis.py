"""The emulated Redis server against Debian's: replies, replication both ways, redis-cli.

Needs Debian's redis-tools, which has both.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import random
import shutil
import socket
import subprocess
from typing import TYPE_CHECKING, Any, cast

import pytest

from podwire.emulator.base.clock import real_clock
from podwire.emulator.userland.redis.core.cli_format import bare, shown
from podwire.emulator.userland.redis.core.resp import ReplyParser, encode_request
from podwire.emulator.userland.redis.daemon import Surroundings, serve
from podwire.emulator.userland.shell.files import MemoryFiles
from tests.support.programs.redis_replies import (
    NO_REDIS,
    RECORDED,
    SERVER,
    VERSION,
    RealServer,
    answered,
    real_server,
)
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

CLIENT = shutil.which("redis-cli") or ""
DEADLINE_S = 60.0

pytestmark = pytest.mark.skipif(not SERVER or not CLIENT, reason=NO_REDIS)

# Values of every type, in each of the encodings that Redis has for it in a file.
FILL = [
    ["SET", "text", "value"],
    ["SET", "repeated", "abc" * 5000],
    ["SET", "number", "-12345"],
    ["SET", "great", "1234567890123"],
    ["SET", "limited", "x", "EX", "1000"],
    ["RPUSH", "list", "a", "1", "-70000", "5000000000", "x" * 100, "y" * 5000],
    ["RPUSH", "long-list", *(f"element {number}" for number in range(3000))],
    ["SADD", "small-numbers", "1", "2", "-3"],
    ["SADD", "great-numbers", "1", "5000000000"],
    ["SADD", "words", "a", "b"],
    ["HSET", "hash", "a", "1", "b", "text", "c", "300", "d", "-5"],
    ["HSET", "long-hash", "a", "z" * 1000],
    ["ZADD", "scores", "1", "a", "2.5", "b", "inf", "c"],
    ["ZADD", "long-scores", "0.1", "z" * 1000, "-inf", "b"],
]
READ = [
    *(["GET", key] for key in ("text", "repeated", "number", "great", "limited")),
    *(["LRANGE", key, "0", "-1"] for key in ("list", "long-list")),
    *(["SORT_RO", key, "ALPHA"] for key in ("small-numbers", "great-numbers", "words")),
    *(["HGETALL", key] for key in ("hash", "long-hash")),
    *(["ZRANGE", key, "0", "-1", "WITHSCORES"] for key in ("scores", "long-scores")),
    ["DBSIZE"],
]


class HostNetwork:
    """The host's loopback in the place of a pod's network."""

    async def create_server(
        self, factory: Callable[[], asyncio.Protocol], host: str, port: int, *, family: int
    ) -> asyncio.Server:
        if family == socket.AF_INET6:
            raise OSError(errno.EADDRNOTAVAIL, "the tests use only IPv4")
        return await asyncio.get_running_loop().create_server(factory, "127.0.0.1", port)

    async def open_connection(
        self, host: str, port: int
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection(host, port)


async def ask(port: int, *words: str) -> str:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        parser = ReplyParser()
        writer.write(encode_request([word.encode() for word in words]))
        while (reply := parser.next()) is None:
            data = await reader.read(65536)
            assert data, f"{words}: the server has closed the connection"
            parser.feed(data)
        return shown(reply[0]).removesuffix("\n")
    finally:
        writer.close()
        await writer.wait_closed()


async def until_reply(port: int, wanted: str, *words: str) -> None:
    found = ""

    async def has_replied() -> bool:
        nonlocal found
        found = await ask(port, *words)
        return wanted in found

    try:
        await until(has_replied, within_s=DEADLINE_S, every_s=0.05)
    except AssertionError as error:
        error.add_note(f"{words}: no {wanted!r} in {found}")
        raise


@contextlib.asynccontextmanager
async def own_server(port: int, *options: str) -> AsyncIterator[list[str]]:
    """Run the emulated server on the host's loopback; gives its log."""
    log: list[str] = []
    stop = asyncio.Event()
    clock = real_clock()
    around = Surroundings(
        network=cast("Any", HostNetwork()),
        files=MemoryFiles(clock.time, directories=("/data",)),
        clock=clock,
        rng=random.Random(port),
        stop=stop,
        write=log.append,
    )
    argv = ["redis-server", "--port", str(port), *options]
    task = asyncio.create_task(serve(argv, VERSION, around))
    try:
        async with asyncio.timeout(DEADLINE_S):
            while not any("Ready to accept" in line for line in log):
                await asyncio.sleep(0.01)
        yield log
    finally:
        stop.set()
        await task


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port: int = probe.getsockname()[1]
        return port


def test_the_recorded_replies_are_the_real_server_s() -> None:
    recorded = RECORDED.read_text()
    with real_server(SERVER) as port:
        server = RealServer(port)
        found = answered(recorded, server.ask, server.restart)
        server.close()
    assert found == recorded


async def test_a_real_replica_follows_the_emulated_master() -> None:
    port = free_port()
    async with own_server(port):
        for words in FILL:
            await ask(port, *words)
        with real_server(SERVER, "--replicaof", "127.0.0.1", str(port)) as replica:
            await until_reply(replica, "master_link_status:up", "INFO", "replication")
            for words in READ:
                assert await ask(replica, *words) == await ask(port, *words), words
            for words in (
                ["SPOP", "words"],
                ["INCRBYFLOAT", "sum", "0.1"],
                ["EXPIRE", "text", "100"],
                ["SET", "short", "lived", "PX", "50"],
                ["LPUSH", "list", "first"],
                ["FLUSHDB", "ASYNC"],
                ["ZADD", "scores", "3", "x"],
                ["SET", "last", "1"],
            ):
                await ask(port, *words)
            assert await ask(port, "WAIT", "1", "10000") == "(integer) 1"
            assert await ask(replica, "GET", "last") == '"1"'
            assert await ask(replica, "DBSIZE") == await ask(port, "DBSIZE")
            # A short interruption: the real replica asks for the rest only.
            assert await ask(port, "CLIENT", "KILL", "TYPE", "replica") == "(integer) 1"
            await ask(port, "SET", "last", "2")
            await until_reply(replica, "2", "GET", "last")


async def test_a_real_replica_finds_its_master_again() -> None:
    port = free_port()
    with real_server(SERVER, "--replicaof", "127.0.0.1", str(port)) as replica:
        async with own_server(port):
            await ask(port, "SET", "a", "1")
            await until_reply(replica, "1", "GET", "a")
        await until_reply(replica, "master_link_status:down", "INFO", "replication")
        async with own_server(port) as log:
            await until_reply(replica, "(nil)", "GET", "a")
            assert any("asks for synchronization" in line for line in log)


async def test_the_emulated_replica_follows_a_real_master() -> None:
    port = free_port()
    with real_server(SERVER, "--repl-diskless-sync-delay", "0") as master:
        for words in FILL:
            await ask(master, *words)
        async with own_server(port, "--replicaof", "127.0.0.1", str(master)) as log:
            await until_reply(port, "master_link_status:up", "INFO", "replication")
            for words in READ:
                assert await ask(port, *words) == await ask(master, *words), words
            await ask(master, "SPOP", "words")
            await ask(master, "SET", "last", "1", "EX", "100")
            assert await ask(master, "WAIT", "1", "10000") == "(integer) 1"
            assert await ask(port, "GET", "last") == '"1"'
            assert await ask(port, "SCARD", "words") == "(integer) 1"
            state = await ask(master, "INFO", "replication")
            assert f"slave0:ip=127.0.0.1,port={port},state=online" in state
            assert await ask(master, "CLIENT", "KILL", "TYPE", "replica") == "(integer) 1"
            await ask(master, "SET", "last", "2")
            await until_reply(port, "2", "GET", "last")
            assert any("Successful partial resynchronization" in line for line in log)


@pytest.mark.parametrize("protocol", ["-2", "-3"])
async def test_the_real_client_shows_the_same(protocol: str) -> None:
    port = free_port()
    requests = [
        *(["PING"], ["GET", "text"], ["GET", "missing"], ["NOSUCH"], ["INCR", "n"], ["EXEC"]),
        *(["HGETALL", "hash"], ["SMEMBERS", "small-numbers"], ["SMEMBERS", "missing"]),
        *(["ZRANGE", "scores", "0", "-1", "WITHSCORES"], ["ZSCORE", "scores", "b"]),
        *(["LRANGE", "long-list", "0", "11"], ["LRANGE", "missing", "0", "1"], ["HELLO"]),
        *(["CONFIG", "GET", "maxmemory"], ["SCAN", "0", "MATCH", "te*", "COUNT", "100"]),
        *(["HGETALL", "missing"], ["COMMAND", "GETKEYS", "GET", "a"], ["ROLE"]),
    ]
    async with own_server(port):
        for words in FILL:
            await ask(port, *words)
        for words in requests:
            for form, write in (("--no-raw", lambda each: shown(each).encode()), ("--raw", _raw)):
                command = [CLIENT, "-p", str(port), protocol, form, *words]
                found = await asyncio.to_thread(
                    subprocess.run, command, capture_output=True, timeout=DEADLINE_S, check=True
                )
                reader, writer = await asyncio.open_connection("127.0.0.1", port)
                parser = ReplyParser()
                writer.write(encode_request([b"HELLO", protocol[1:].encode()]))
                writer.write(encode_request([word.encode() for word in words]))
                replies = []
                while len(replies) < 2:
                    parser.feed(await reader.read(65536))
                    while (reply := parser.next()) is not None:
                        replies.append(reply[0])
                writer.close()
                if words[0] not in ("HELLO", "INCR"):
                    assert found.stdout == write(replies[1]), words


def _raw(reply: Any) -> bytes:
    return bare(reply) + b"\n"
