"""The control plane's lock and its fenced writes, on our etcd and on the real one."""

import asyncio
import contextlib
import logging

import pytest

from podwire.cluster.components import control_plane_lock
from podwire.cluster.components.control_plane_lock import (
    PREFIX,
    ControlPlaneLock,
    Holder,
    LockLostError,
)
from podwire.emulator.base.errors import UsageError
from podwire.etcd.client import NO_ACCESS, Delete, EtcdClient, EtcdError, Get, Put, version
from podwire.etcd.client.fence import fenced
from tests.support.etcd.etcd_servers import NO_REAL_ETCD, memory_etcd, real_etcd, real_etcd_binary

A, B = Holder("a", "plane a"), Holder("b", "plane b")
WRITES = (
    lambda client: client.put(b"put", b"1"),
    lambda client: client.put_at(b"at", b"1", 0),
    lambda client: client.put_new([(b"new", b"1")]),
    lambda client: client.put_all_at([(b"all", b"1", 0)]),
    lambda client: client.txn(success=[Put(b"txn", b"1"), Delete(b"other")]),
    lambda client: client.delete(b"kept"),
)


@pytest.fixture(params=["ours", "real"])
async def plane(request, tmp_path, monkeypatch):
    """Returns a holder's lock, and a client that is fenced by it."""
    monkeypatch.setattr(control_plane_lock, "PROBE_INTERVAL_S", 0.01)
    async with contextlib.AsyncExitStack() as stack:
        enter = stack.enter_async_context
        if request.param == "ours":
            endpoint = f"http://127.0.0.1:{(await enter(memory_etcd())).port}"
        elif real_etcd_binary() is None:
            pytest.skip(NO_REAL_ETCD)
        else:
            endpoint = await enter(real_etcd(tmp_path))

        async def make(holder):
            client = await enter(EtcdClient([endpoint]))
            lock = ControlPlaneLock(client, holder, logging.getLogger(holder.id))
            return lock, await enter(EtcdClient([endpoint], access=fenced(NO_ACCESS, lock)))

        yield make


async def test_a_frozen_holder_changes_nothing_after_a_takeover(plane, caplog):
    (frozen, old), (lock, new) = await plane(A), await plane(B)
    await frozen.acquire()
    await old.put(b"kept", b"1")
    await lock.acquire()
    assert caplog.messages == ["took over from plane a: it does not respond"]
    await lock.release()
    revision = (await new.get(b"kept")).revision
    for write in WRITES:
        with pytest.raises(EtcdError, match="plane b has taken over"):
            await write(old)
    assert (await new.get(b"kept")).revision == revision


async def test_only_a_live_holder_makes_others_wait(plane, monkeypatch, caplog):
    monkeypatch.setattr(control_plane_lock, "MAX_UNANSWERED", 1_000_000)
    (crashed, _), (lock, client), (other, _) = await plane(A), await plane(A), await plane(B)
    async with asyncio.timeout(30):
        await crashed.acquire()
        async with lock.held(releases=True):
            assert await other.try_acquire() == A
            # Like a restored snapshot, this leaves the holder without its key.
            await client.delete(PREFIX, prefix=True)
            for write in WRITES:
                await write(client)
            assert (await client.get(b"at")).kvs
            assert not (await client.put_new([(b"new", b"2")])).done
            failed = await client.txn(
                compare=[version(b"put") == 0], failure=[Get(b"put"), Delete(b"at")]
            )
            assert not failed.succeeded
            assert failed.responses[0].kvs[0].value == b"1"
            assert failed.revision == (await client.get(b"at")).revision
            waiting = asyncio.create_task(other.acquire())
            while "waiting for the lock in etcd, held by plane a" not in caplog.messages:
                await asyncio.sleep(0.01)
        await waiting


async def test_a_holder_stops_when_it_has_lost_the_lock(plane):
    lock, client = await plane(A)

    async def run():
        async with asyncio.timeout(30), lock.held(releases=True):
            await client.put(lock.key, B.encode())
            await asyncio.Event().wait()

    with pytest.raises(ExceptionGroup) as raised:
        await run()
    assert raised.group_contains(LockLostError, match="plane b has taken over")
    assert (await client.get(lock.key)).kvs[0].value == B.encode()


@pytest.mark.parametrize("real", [False, True], ids=["ours", "real"])
async def test_a_restart_on_a_full_etcd_keeps_the_lock(real, tmp_path):
    if real and real_etcd_binary() is None:
        pytest.skip(NO_REAL_ETCD)
    quota = 1 << 20
    server = (
        real_etcd(tmp_path, f"--quota-backend-bytes={quota}")
        if real
        else memory_etcd(quota_bytes=quota)
    )
    async with contextlib.AsyncExitStack() as stack:
        found = await stack.enter_async_context(server)
        endpoints = [found if real else f"127.0.0.1:{found.port}"]
        client = await stack.enter_async_context(EtcdClient(endpoints))
        await ControlPlaneLock(client, A, logging.getLogger("a")).acquire()
        with pytest.raises(EtcdError, match="space exceeded"):  # noqa: PT012
            for _ in range(1000):
                await client.put(b"large", bytes(quota // 4))
        lock = ControlPlaneLock(client, A, logging.getLogger("a"))
        assert await lock.try_acquire() is None
        async with EtcdClient(endpoints, access=fenced(NO_ACCESS, lock)) as own:
            assert (await own.delete(b"large")).deleted == 1


REAL = Holder("real", "a real plane", kubernetes="1.32.3")
NAMESPACE = b"/registry/namespaces/default"


@pytest.mark.parametrize(
    ("first", "second", "error"),
    [
        (A, REAL, "the built-in control plane, which a real one cannot open"),
        (REAL, A, "Kubernetes 1.32.3, which the built-in control plane cannot open"),
        (REAL, Holder("real", "older", kubernetes="1.31.0"), "cannot be downgraded to 1.31.0"),
    ],
)
@pytest.mark.parametrize("has_left", [True, False])
async def test_no_control_plane_gets_the_lock_for_data_that_it_cannot_open(
    first, second, error, has_left, monkeypatch
):
    monkeypatch.setattr(control_plane_lock, "PROBE_INTERVAL_S", 0)
    async with memory_etcd() as etcd, EtcdClient([f"http://127.0.0.1:{etcd.port}"]) as client:
        old, new = (ControlPlaneLock(client, x, logging.getLogger(x.id)) for x in (first, second))
        await old.acquire()
        await client.put(NAMESPACE, b"{}")
        if has_left:
            await old.release()
        with pytest.raises(UsageError, match=f"^etcd has the data of .*{error}.* an empty etcd$"):
            await new.acquire()
        await client.delete(NAMESPACE)
        assert await new.try_acquire() is None


async def test_the_data_of_a_foreign_api_server_is_rejected():
    async with memory_etcd() as etcd, EtcdClient([f"http://127.0.0.1:{etcd.port}"]) as client:
        await client.put(NAMESPACE, b"k8s\0")
        with pytest.raises(UsageError, match="a kube-apiserver that Podwire did not start"):
            await control_plane_lock.reject_foreign_data(client)
        await client.put(control_plane_lock.HOLDER, REAL.encode())
        await control_plane_lock.reject_foreign_data(client)
