"""Clients of a server in a pod: messages, blocking commands, limits, its files."""

from __future__ import annotations

import asyncio
import gc
import tracemalloc

import pytest

from podwire.emulator.userland.redis.core.resp import MAX_BULK_BYTES, Failure
from podwire.emulator.userland.redis.core.store import MAX_MEMORY_BYTES
from podwire.emulator.userland.redis.daemon import _Daemon
from tests.support.programs.redis_pods import Connection, RedisPods, in_virtual_time

# What an idle server in a pod may cost.
MAX_IDLE_BYTES = 200_000


def test_messages_reach_subscribers_and_monitors() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod, other = pods.pod(), pods.pod()
        await pod.start()
        listener, monitor = await pod.connect(other), await pod.connect()
        await listener.ask("SUBSCRIBE", "news")
        await listener.ask("PSUBSCRIBE", "n*")
        assert await monitor.ask("MONITOR") == "OK"
        assert await pod.ask("PUBLISH", "news", "hello") == "(integer) 2"
        assert await listener.receive() == [b"message", b"news", b"hello"]
        assert await listener.receive() == [b"pmessage", b"n*", b"news", b"hello"]
        line = str(await monitor.receive())
        assert line.startswith("1525874322.")
        assert line.endswith('"PUBLISH" "news" "hello"')

    in_virtual_time(scenario)


def test_a_waiting_client_gets_the_first_element() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start()
        clients = [await pod.connect() for _ in range(2)]
        waits = [asyncio.create_task(each.ask("BLPOP", "jobs", "0")) for each in clients]
        await pods.until_reply(pod, "blocked_clients:2", "INFO", "clients")
        await pod.ask("RPUSH", "jobs", "one", "two", "three")
        assert [await each for each in waits] == [
            '1) "jobs"\n2) "one"',
            '1) "jobs"\n2) "two"',
        ]
        assert await pod.ask("LRANGE", "jobs", "0", "-1") == '1) "three"'
        began = asyncio.get_running_loop().time()
        assert await pod.ask("BLPOP", "none", "30") == "(nil)"
        assert asyncio.get_running_loop().time() - began == pytest.approx(30, abs=0.1)

    in_virtual_time(scenario)


def test_a_stopped_server_runs_no_timers(monkeypatch: pytest.MonkeyPatch) -> None:
    """It would keep removing expired keys, and hold them all in memory until then."""
    woken: list[_Daemon] = []

    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start()
        # This client stays until the server closes the connection.
        client = Connection(*await pod.network.open_connection(pod.ip, 6379))
        await client.ask("SET", "a", "1", "EX", "10")
        monkeypatch.setattr(_Daemon, "_handle_timer", lambda daemon: woken.append(daemon))
        await pod.stop()
        await asyncio.sleep(20)
        client.writer.close()

    in_virtual_time(scenario)
    assert not woken


def test_oversized_requests_and_replies_are_rejected() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start()
        connection = await pod.connect()
        connection.writer.write(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$%d\r\n" % (MAX_BULK_BYTES + 1))
        assert await connection.receive() == Failure("ERR Protocol error: invalid bulk length")
        with pytest.raises(EOFError):
            await connection.receive()
        too_long = "(error) ERR string exceeds maximum allowed size (proto-max-bulk-len)"
        assert await pod.ask("SETRANGE", "a", str(MAX_BULK_BYTES), "x") == too_long
        # The same long value many times: the client is disconnected, and the server keeps running.
        await pod.ask("SETRANGE", "a", str(MAX_BULK_BYTES - 1), "x")
        with pytest.raises(EOFError):
            await pod.ask("MGET", *["a"] * 100)
        assert await pod.ask("PING") == "PONG"

    in_virtual_time(scenario)


def test_a_partial_command_does_not_block_other_clients() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start()
        slow, gone = await pod.connect(), await pod.connect()
        command = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$5\r\nhello\r\n"
        slow.writer.write(command[:25])
        gone.writer.write(command[:-1])
        gone.writer.close()
        await asyncio.sleep(10)
        assert await pod.ask("EXISTS", "a") == "(integer) 0"
        slow.writer.write(command[25:])
        assert await slow.receive() == "OK"
        assert await pod.ask("GET", "a") == '"hello"'

    in_virtual_time(scenario)


def test_the_memory_has_a_limit() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start()
        connection = await pod.connect()
        size = MAX_BULK_BYTES
        replies = [
            await connection.ask("SETRANGE", f"key{number}", str(size - 1), "x")
            for number in range(MAX_MEMORY_BYTES // size + 2)
        ]
        full = "(error) OOM command not allowed when used memory > 'maxmemory'."
        assert replies[-1] == full
        assert replies.count(full) <= 2
        assert await connection.ask("DEL", *(f"key{number}" for number in range(5)))
        assert await connection.ask("SET", "a", "b") == "OK"
        assert await connection.ask("FLUSHALL") == "OK"
        assert await connection.ask("CONFIG", "SET", "maxmemory", "1mb") == "OK"
        value = "x" * 100_000
        for number in range(12):
            reply = await connection.ask("SET", f"key{number}", value)
        assert reply == full
        await connection.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        assert await connection.ask("SET", "last", value) == "OK"
        assert await connection.ask("EXISTS", "key0", "last") == "(integer) 1"

    in_virtual_time(scenario)


def test_data_is_saved_and_loaded_again() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start()
        await pod.ask("HSET", "wallet", "one", "1")
        await pod.ask("SET", "soon", "gone", "EX", "100")
        await pod.ask("SET", "sooner", "gone", "EX", "5")
        await pod.stop()
        await asyncio.sleep(10)
        await pod.start()
        assert pod.logged("Done loading RDB, keys loaded: 2, keys expired: 1.")
        assert await pod.ask("HGETALL", "wallet") == '1) "one"\n2) "1"'
        assert await pod.ask("TTL", "soon") == "(integer) 90"

    in_virtual_time(scenario)


def test_shutdown_stops_the_program() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start()
        connection = await pod.connect()
        with pytest.raises(EOFError):
            await connection.ask("SHUTDOWN", "NOSAVE")
        await pods.until(lambda: pod.logged("bye bye"))
        assert not pod.logged("DB saved")
        assert await pod.stop() == 0

    in_virtual_time(scenario)


def test_a_volatile_policy_spares_keys_without_a_ttl() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod, value = pods.pod(), "x" * 100_000
        await pod.start("--maxmemory", "1mb", "--maxmemory-policy", "volatile-lru")
        connection = await pod.connect()
        for number in range(5):
            await connection.ask("SET", f"kept{number}", value)
            await connection.ask("SET", f"limited{number}", value, "EX", "1000")
        assert await connection.ask("SET", "more", value) == "OK"
        assert await connection.ask("SET", "more", value) == "OK"
        assert await connection.ask("EXISTS", "kept0", "kept4", "limited0") == "(integer) 2"
        replies = [await connection.ask("SET", f"new{number}", value) for number in range(9)]
        assert replies[-1].startswith("(error) OOM")

    in_virtual_time(scenario)


def test_an_old_version_has_its_own_messages() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start(version="5.0.14")
        assert await pod.ask("AUTH", "a") == "(error) ERR Client sent AUTH, but no password is set"
        assert await pod.ask("NO", "a") == (
            "(error) ERR unknown command `NO`, with args beginning with: `a`, "
        )
        await pod.ask("CONFIG", "SET", "requirepass", "secret")
        assert await pod.ask("GET", "a") == "(error) NOAUTH Authentication required."
        assert await pod.ask("AUTH", "a") == "(error) ERR invalid password"
        assert await pod.ask("AUTH", "secret") == "OK"

    in_virtual_time(scenario)


@pytest.mark.parametrize("replicas", [False, True])
@pytest.mark.slow
def test_an_idle_server_costs_little(*, replicas: bool) -> None:
    async def scenario(pods: RedisPods) -> None:
        others = [pods.pod() for _ in range(8)]
        options = ["--replicaof", others[0].ip, "6379"] if replicas else []
        await others[0].start()
        gc.collect()
        tracemalloc.start()
        try:
            before = tracemalloc.get_traced_memory()[0]
            for pod in others[1:]:
                await pod.start(*options)
                if replicas:
                    await pods.until(lambda: pod.logged("Finished with success"))  # noqa: B023
            gc.collect()
            cost = (tracemalloc.get_traced_memory()[0] - before) / (len(others) - 1)
        finally:
            tracemalloc.stop()
        assert cost < MAX_IDLE_BYTES, f"{cost:.0f} bytes"

    in_virtual_time(scenario)
