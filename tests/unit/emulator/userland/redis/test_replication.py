"""Replication between emulated pods, in virtual time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from tests.support.programs.redis_pods import in_virtual_time

if TYPE_CHECKING:
    from tests.support.programs.redis_pods import Pod, RedisPods


async def follow(pods: RedisPods, replica: Pod, master: Pod, version: str = "7.0.15") -> None:
    await replica.start("--slaveof", master.ip, "6379", version=version)
    await pods.until(lambda: replica.logged("Finished with success"))


def test_a_replica_has_the_data_and_follows() -> None:
    async def scenario(pods: RedisPods) -> None:
        master, replica = pods.pod(), pods.pod()
        await master.start()
        await master.ask("SET", "messages", ",first")
        await master.ask("ZADD", "scores", "1.5", "ann")
        await follow(pods, replica, master)
        assert await replica.ask("GET", "messages") == '",first"'
        assert await replica.ask("ZSCORE", "scores", "ann") == '"1.5"'
        await master.ask("SADD", "members", "a", "b", "c")
        await master.ask("SPOP", "members")
        await master.ask("INCRBYFLOAT", "sum", "0.1")
        await master.ask("SET", "short", "lived", "EX", "5")
        connection = await master.connect()
        await connection.ask("SELECT", "3")
        await connection.ask("MULTI")
        await connection.ask("RPUSH", "list", "1", "2")
        await connection.ask("EXEC")
        assert await connection.ask("WAIT", "1", "0") == "(integer) 1"
        assert await replica.ask("SMEMBERS", "members") == await master.ask("SMEMBERS", "members")
        assert await replica.ask("GET", "sum") == '"0.1"'
        assert "db3:keys=1" in await replica.ask("INFO", "keyspace")
        assert (await replica.ask("SET", "a", "b")).startswith("(error) READONLY You can't write")
        await asyncio.sleep(6)
        assert await replica.ask("GET", "short") == "(nil)"
        assert await replica.ask("DBSIZE") == await master.ask("DBSIZE")
        state = await replica.ask("INFO", "replication")
        assert "role:slave" in state
        assert "master_link_status:up" in state
        state = await master.ask("INFO", "replication")
        assert f"slave0:ip={replica.ip},port=6379,state=online,offset=" in state
        assert "connected_slaves:1" in state
        assert await replica.stop() == 0
        assert await master.stop() == 0

    in_virtual_time(scenario)


def test_a_master_that_comes_back_empty_empties_its_replicas() -> None:
    async def scenario(pods: RedisPods) -> None:
        master, replica = pods.pod(), pods.pod()
        options = ("--save", "")
        await master.start(*options, version="2.8.19")
        await master.ask("SET", "messages", "kept")
        await follow(pods, replica, master, version="2.8.19")
        assert master.logged("Slave 10.2.59.3:6379 asks for synchronization")
        await master.stop()
        await pods.until_reply(replica, "master_link_status:down", "INFO", "replication")
        assert await replica.ask("GET", "messages") == '"kept"'
        refused = "Error condition on socket for SYNC: Connection refused"
        await pods.until(lambda: replica.logged(refused))
        await master.start(*options, version="2.8.19")
        await pods.until_reply(replica, "(nil)", "GET", "messages")
        await master.ask("SET", "messages", "new")
        await pods.until_reply(replica, "new", "GET", "messages")

    in_virtual_time(scenario)


def test_a_short_interruption_costs_only_what_was_missed() -> None:
    async def scenario(pods: RedisPods) -> None:
        master, replica = pods.pod(), pods.pod()
        await master.start()
        await follow(pods, replica, master)
        await master.ask("SET", "a", "1")
        assert await master.ask("CLIENT", "KILL", "TYPE", "replica") == "(integer) 1"
        await master.ask("SET", "b", "2")
        await pods.until_reply(replica, "2", "GET", "b")
        assert replica.logged("Successful partial resynchronization with master.")
        assert master.logged("Partial resynchronization request from 10.2.59.3:6379 accepted.")

    in_virtual_time(scenario)


def test_a_replica_takes_over_and_the_others_follow_it() -> None:
    async def scenario(pods: RedisPods) -> None:
        first, second, third = pods.pod(), pods.pod(), pods.pod()
        await first.start()
        await first.ask("SET", "a", "1")
        await follow(pods, second, first)
        await follow(pods, third, second)
        await first.ask("SET", "b", "2")
        await pods.until_reply(third, "2", "GET", "b")
        await first.stop()
        assert await second.ask("REPLICAOF", "NO", "ONE") == "OK"
        assert await second.ask("SET", "c", "3") == "OK"
        await pods.until_reply(third, "3", "GET", "c")
        await first.start("--save", "")
        await first.ask("REPLICAOF", second.ip, "6379")
        await pods.until_reply(first, "3", "GET", "c")
        assert "role:slave" in await first.ask("INFO", "replication")

    in_virtual_time(scenario)


def test_a_password_is_given_to_the_master() -> None:
    async def scenario(pods: RedisPods) -> None:
        master, replica = pods.pod(), pods.pod()
        await master.start("--requirepass", "secret")
        await replica.start("--replicaof", master.ip, "6379")
        await pods.until(lambda: replica.logged("NOAUTH"))
        await replica.ask("CONFIG", "SET", "masterauth", "secret")
        await pods.until_reply(replica, "master_link_status:up", "INFO", "replication")

    in_virtual_time(scenario)
