"""``list_and_watch`` in virtual time: with scripted failures, and against the embedded etcd."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.net.sim.world import World, simulate
from podwire.etcd.client import Code, CompactedError, EtcdClient, EtcdError, list_and_watch
from tests.support.etcd.simulated_etcd import serve_etcd

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.net.sim.host import SimHost

RETRY = BackoffPolicy(initial_s=1.0, max_s=4.0)
DOWN = EtcdError(Code.UNAVAILABLE, "etcdserver: no leader")
COMPACTED = CompactedError(20)

Call = tuple[float, str, object]


def calls_of(
    *,
    lists: list[int | Exception],
    watches: list[Exception | None],
    reports_compaction: bool = True,
    **options: Any,
) -> list[Call]:
    """Run the loop on scripted results, and return each callback's time, name and argument.

    A call that has no result left blocks, as a healthy watch does.
    """
    calls: list[Call] = []

    async def main(world: World) -> None:
        loop = asyncio.get_running_loop()
        began = loop.time()

        def record(name: str, argument: object) -> None:
            calls.append((round(loop.time() - began, 3), name, argument))

        async def next_result(script: list[Any]) -> Any:
            if not script:
                await asyncio.Event().wait()
            result = script.pop(0)
            if isinstance(result, Exception):
                raise result
            return result

        async def list_keys() -> int:
            record("list", None)
            revision: int = await next_result(lists)
            return revision

        async def watch_keys(start_revision: int) -> None:
            record("watch", start_revision)
            await next_result(watches)

        if reports_compaction:
            options["on_compacted"] = lambda error: record("compacted", error)
        # The timeout cancels the loop, and raises only if the loop lets that through.
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(60):
                await list_and_watch(
                    list_keys,
                    watch_keys,
                    retry=RETRY,
                    on_error=lambda error: record("error", error),
                    **options,
                )

    simulate(main)
    return calls


def test_the_watch_starts_right_after_the_revision_of_the_list() -> None:
    assert calls_of(lists=[7], watches=[]) == [(0, "list", None), (0, "watch", 8)]


def test_a_compaction_is_reported_and_causes_an_immediate_list() -> None:
    assert calls_of(lists=[7, 30], watches=[COMPACTED]) == [
        (0, "list", None),
        (0, "watch", 8),
        (0, "compacted", COMPACTED),
        (0, "list", None),
        (0, "watch", 31),
    ]


def test_without_a_handler_a_compaction_is_an_error_with_a_delay() -> None:
    assert calls_of(lists=[7, 30], watches=[COMPACTED], reports_compaction=False)[2:] == [
        (0, "error", COMPACTED),
        (1, "list", None),
        (1, "watch", 31),
    ]


@pytest.mark.parametrize("error", [DOWN, ConnectionResetError()])
def test_a_failed_watch_is_reported_and_causes_a_list_after_a_delay(error: Exception) -> None:
    assert calls_of(lists=[7, 9], watches=[error])[2:] == [
        (0, "error", error),
        (1, "list", None),
        (1, "watch", 10),
    ]


def test_a_watch_that_returns_causes_an_immediate_list_without_a_report() -> None:
    assert calls_of(lists=[7, 9], watches=[None])[2:] == [(0, "list", None), (0, "watch", 10)]


def test_delays_grow_to_their_limit_until_a_list_succeeds() -> None:
    calls = calls_of(lists=[DOWN, DOWN, DOWN, DOWN, 7, 9], watches=[DOWN])
    # The delays are 1, 2, 4 and 4 s, and 1 s again after the watch has failed.
    assert [at for at, name, _ in calls if name == "list"] == [0, 1, 3, 7, 11, 12]


@pytest.mark.parametrize("revision", [0, 5])
def test_a_copy_that_the_caller_has_saves_only_the_first_list(revision: int) -> None:
    assert calls_of(lists=[30], watches=[COMPACTED], listed_revision=revision) == [
        (0, "watch", revision + 1),
        (0, "compacted", COMPACTED),
        (0, "list", None),
        (0, "watch", 31),
    ]


def test_only_the_named_errors_are_retried() -> None:
    bug = KeyError("bug")
    with pytest.raises(KeyError):
        calls_of(lists=[7], watches=[bug])
    with pytest.raises(ConnectionResetError):
        calls_of(lists=[ConnectionResetError()], watches=[], retried=(EtcdError,))
    assert (0, "error", bug) in calls_of(lists=[7], watches=[bug], retried=(KeyError,))


class Follower:
    """A copy of the keys below ``/a/``, with a record of how it was kept current."""

    def __init__(self) -> None:
        self.values: dict[bytes, bytes] = {}
        self.history: list[str] = []

    async def run(self) -> None:
        async with EtcdClient(["etcd:2379"]) as self._client:
            await list_and_watch(
                self._list,
                self._watch,
                retry=RETRY,
                on_error=lambda error: self.history.append("error"),
                on_compacted=lambda error: self.history.append("compacted"),
            )

    async def _list(self) -> int:
        listed = await self._client.get(b"/a/", prefix=True)
        self.values = {kv.key: kv.value for kv in listed.kvs}
        self.history.append("list")
        return listed.revision

    async def _watch(self, start_revision: int) -> None:
        async with self._client.watch(b"/a/", prefix=True, start_revision=start_revision) as watch:
            async for batch in watch:
                for event in batch.events:
                    self.history.append(f"{event.kind} {event.kv.key.decode()}")
                    if event.kind == "PUT":
                        self.values[event.kv.key] = event.kv.value
                    else:
                        del self.values[event.kv.key]


def after_partition(change: Callable[[EtcdClient], Awaitable[None]]) -> Follower:
    """Return a follower of ``/a/old`` that has lost its connection while ``change`` ran."""
    follower = Follower()

    async def scenario(world: World, etcd: SimHost) -> None:
        async with EtcdClient(["etcd:2379"]) as client:
            await client.put(b"/a/old", b"1")
            host = world.host("follower", "10.0.0.2")
            host.spawn(follower.run(), name="follower")
            await asyncio.sleep(1)
            world.fabric.partition([host], [etcd])
            world.fabric.reset(host)
            await change(client)
            await asyncio.sleep(30)
            assert follower.values == {b"/a/old": b"1"}
            world.fabric.heal()
            await asyncio.sleep(60)
            await client.put(b"/a/later", b"3")
            await asyncio.sleep(1)

    async def main(world: World) -> None:
        etcd = world.host("etcd", "10.0.0.1")
        etcd.spawn(serve_etcd(), name="etcd")
        await world.host("writer", "10.0.0.3").spawn(scenario(world, etcd), name="writer")

    simulate(main)
    return follower


def test_after_a_lost_connection_the_watch_resumes_without_a_list() -> None:
    async def change(client: EtcdClient) -> None:
        await client.delete(b"/a/old")
        await client.put(b"/a/new", b"2")

    follower = after_partition(change)
    assert follower.history == ["list", "DELETE /a/old", "PUT /a/new", "PUT /a/later"]
    assert follower.values == {b"/a/new": b"2", b"/a/later": b"3"}


def test_changes_that_were_compacted_during_a_partition_arrive_by_a_list() -> None:
    async def change(client: EtcdClient) -> None:
        await client.delete(b"/a/old")
        written = await client.put(b"/a/new", b"2")
        await client.compact(written.revision)

    follower = after_partition(change)
    assert follower.history == ["list", "compacted", "list", "PUT /a/later"]
    assert follower.values == {b"/a/new": b"2", b"/a/later": b"3"}
