"""Returns what a crashed pod had borrowed from the connection pools and locks of libraries.

A client in a module's variable outlives the pod.  Without this, each crash during a request would
cost its pool one connection for good.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import sys
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.holdings import LOOP_HOLDINGS, THREAD_HOLDINGS, Holdings
from podwire.testing.instances.instance import CURRENT, in_pods
from podwire.testing.patches.installer import Hook, PatchSet, assign
from podwire.testing.serving import kr8s_clients

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from podwire.testing.instances.instance import Instance

_ANYIO: Final = "anyio._backends._asyncio"
# The requests of httpcore's pools whose owner has been recorded.
_KNOWN_REQUESTS: Final[weakref.WeakSet[Any]] = weakref.WeakSet()
# The tasks that return a connection to a pool; the event loop refers to them only weakly.
_RETURNING: Final[set[asyncio.Task[None]]] = set()


def release_task_locks(objects: Iterable[Any], tasks: Collection[asyncio.Task[Any]]) -> None:
    """Release the locks among ``objects`` that know that one of the dead tasks holds them."""
    for each in objects:
        if type(each).__module__ != _ANYIO:
            continue
        if type(each).__name__ == "Lock" and each._owner_task in tasks:
            assign("anyio._backends._asyncio.Lock: _owner_task", each, asyncio.current_task())
            each.release()
        elif type(each).__name__ == "CapacityLimiter":
            for borrower in each._borrowers.intersection(tasks):
                each.release_on_behalf_of(borrower)


def forget_tasks(objects: Iterable[Any]) -> None:
    """Remove ended tasks from anyio's table, where an open cancel scope would keep them forever."""
    states = getattr(sys.modules.get(_ANYIO), "_task_states", {})
    for each in objects if states else ():
        if issubclass(type(each), asyncio.Task):
            states.pop(each, None)


# aiohttp


def _borrow_from_aiohttp(instance: Instance, original: Hook, connection: Any, *args: Any) -> None:
    original(connection, *args)
    if asyncio._get_running_loop() is instance.loop:
        LOOP_HOLDINGS.add(connection, instance, type(connection).close)


# httpcore, which httpx uses


def _assign_requests(holdings: Holdings, original: Hook, pool: Any) -> Any:
    """Record the owner of each new request; the pool calls this right after it has queued one."""
    for request in pool._requests:
        if request not in _KNOWN_REQUESTS:
            _KNOWN_REQUESTS.add(request)
            kr8s_clients.note_request()
            if (instance := CURRENT.get()) is not None:
                holdings.add(request, instance, functools.partial(_drop_request, weakref.ref(pool)))
    return original(pool)


def _drop_request(reference: weakref.ref[Any], request: Any) -> None:
    pool = reference()
    if pool is None:
        return
    with pool._optional_thread_lock:
        if request not in pool._requests:
            return
        pool._requests.remove(request)
        if request.connection in pool._connections:
            pool._connections.remove(request.connection)
        pool._assign_requests_to_connections()


# urllib3, which requests uses


def _borrow_from_urllib3(
    instance: Instance, original: Hook, pool: Any, /, *args: Any, **options: Any
) -> Any:
    connection = original(pool, *args, **options)
    THREAD_HOLDINGS.add(pool, instance, lambda pool: pool._put_conn(None), instance)
    return connection


def _return_to_urllib3(instance: Instance, original: Hook, pool: Any, connection: Any) -> None:
    THREAD_HOLDINGS.remove(pool, instance)
    original(pool, connection)


# redis-py


def _borrow_from_redis(
    instance: Instance, original: Hook, pool: Any, /, *args: Any, **options: Any
) -> Any:
    connection = original(pool, *args, **options)
    _note_redis(THREAD_HOLDINGS, instance, pool, connection)
    return connection


async def _borrow_from_async_redis(
    instance: Instance, original: Hook, pool: Any, /, *args: Any, **options: Any
) -> Any:
    connection = await original(pool, *args, **options)
    _note_redis(LOOP_HOLDINGS, instance, pool, connection)
    return connection


def _note_redis(holdings: Holdings, instance: Instance, pool: Any, connection: Any) -> None:
    holdings.remove(connection)
    holdings.add(connection, instance, functools.partial(_give_back, weakref.ref(pool)))


def _return_to_redis(original: Hook, pool: Any, connection: Any) -> Any:
    THREAD_HOLDINGS.remove(connection)
    LOOP_HOLDINGS.remove(connection)
    return original(pool, connection)


def _give_back(reference: weakref.ref[Any], connection: Any) -> None:
    async def give_back() -> None:
        with contextlib.suppress(OSError):
            await connection.disconnect(nowait=True)
        await pool.release(connection)

    pool: Any = reference()
    if pool is None:
        return
    if inspect.iscoroutinefunction(connection.disconnect):
        task = asyncio.create_task(give_back(), name="served.pool")
        _RETURNING.add(task)
        task.add_done_callback(_RETURNING.discard)
    else:
        connection.disconnect()
        pool.release(connection)


SHARED_CLIENTS: Final = PatchSet(
    {
        "aiohttp.connector.Connection: __init__": in_pods(_borrow_from_aiohttp),
        "httpcore.ConnectionPool: _assign_requests_to_connections": functools.partial(
            _assign_requests, THREAD_HOLDINGS
        ),
        "httpcore.AsyncConnectionPool: _assign_requests_to_connections": functools.partial(
            _assign_requests, LOOP_HOLDINGS
        ),
        "urllib3.HTTPConnectionPool: _get_conn": in_pods(_borrow_from_urllib3),
        "urllib3.HTTPConnectionPool: _put_conn": in_pods(_return_to_urllib3),
        "redis.ConnectionPool: get_connection": in_pods(_borrow_from_redis),
        "redis.BlockingConnectionPool: get_connection": in_pods(_borrow_from_redis),
        "redis.asyncio.ConnectionPool: get_connection": in_pods(_borrow_from_async_redis),
        "redis.asyncio.BlockingConnectionPool: get_connection": in_pods(_borrow_from_async_redis),
        "redis.ConnectionPool: release": _return_to_redis,
        "redis.BlockingConnectionPool: release": _return_to_redis,
        "redis.asyncio.ConnectionPool: release": _return_to_redis,
    }
)
