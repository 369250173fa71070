"""Client libraries whose name lookups or connections bypass Python's sockets."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import weakref
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.testing.instances.instance import CURRENT, in_pods
from podwire.testing.instances.thread_exit import run_killable
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.network.errors import rejected
from podwire.testing.serving.network.processes import reject_python_child, start_program
from podwire.testing.serving.network.socket_hooks import is_foreign

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

# Whose lookups are in the DNS cache of each aiohttp connector; the test's by default.
_CACHE_OWNERS: Final[weakref.WeakKeyDictionary[aiohttp.TCPConnector, object]] = (
    weakref.WeakKeyDictionary()
)
_TRIO_POOLS: Final[weakref.WeakKeyDictionary[Instance, object]] = weakref.WeakKeyDictionary()


def _is_dropped(original: Hook, connection: Any) -> Any:
    """Make a shared pool of requests or urllib3 replace the connection of another pod."""
    return is_foreign(getattr(connection, "sock", None)) or original(connection)


def _stream_info(original: Hook, stream: Any, info: str) -> Any:
    """Make a shared ``httpx.Client`` replace the connection of another pod."""
    if info == "is_readable" and is_foreign(original(stream, "socket")):
        return True
    return original(stream, info)


def _connect_redis(original: Hook, connection: Any, *args: Any, **options: Any) -> Any:
    """Make a shared ``redis.Redis`` replace the connection of another pod."""
    if is_foreign(getattr(connection, "_sock", None)):
        connection.disconnect()
    return original(connection, *args, **options)


def _pool_job(
    instance: Instance, original: Hook, pool: Any, /, func: Hook, *args: Any, **options: Any
) -> Any:
    """Run a job of a multiprocessing pool in the pod; its workers may have started outside it."""
    from multiprocessing.pool import ThreadPool

    if not isinstance(pool, ThreadPool):
        reject_python_child(instance)

    def job(*args: Any, **options: Any) -> Any:
        context = contextvars.Context()
        context.run(CURRENT.set, instance)
        return context.run(run_killable, instance, functools.partial(func, *args, **options))

    return original(pool, job, *args, **options)


def _resolve(instance: Instance, _: Hook, resolver: Any, *args: Any, **options: Any) -> Any:
    """Resolve with ``getaddrinfo``, because aiodns would query the host's name server."""
    return aiohttp.ThreadedResolver().resolve(*args, **options)


def _resolve_host(original: Hook, connector: Any, *args: Any, **options: Any) -> Any:
    """Clear a shared session's DNS cache when another pod, or the test, begins to use it."""
    if _CACHE_OWNERS.get(connector) is not CURRENT.get():
        _CACHE_OWNERS[connector] = CURRENT.get()
        connector.clear_dns_cache()
    return original(connector, *args, **options)


def _start_workers(instance: Instance, original: Hook, pool: object) -> Any:
    """Reject a process pool before virtual time does, with another error."""
    from multiprocessing.pool import ThreadPool

    if not isinstance(pool, ThreadPool):
        reject_python_child(instance)
    return original(pool)


def _ordinary_loop(_: Instance, __: Hook, foreign: type) -> asyncio.AbstractEventLoop:
    """Create asyncio's event loop instead of one whose sockets and clock are in C."""

    class Substitute(asyncio.SelectorEventLoop):
        # ``uvloop.run`` checks its loop with ``isinstance``.
        __class__ = foreign

    return Substitute()


def _start_trio_job(
    instance: Instance, original: Hook, shared: object, /, *args: Any, **options: Any
) -> None:
    """Use the instance's own pool of trio's threads.

    The idle threads of trio's pool may belong to a stopped pod or to an earlier simulation.
    """
    original(_TRIO_POOLS.setdefault(instance, type(shared)()), *args, **options)


def _rejected(library: str) -> Hook:
    """Return a hook that rejects a library with a clearer error than ``native_code`` can raise."""

    def reject(instance: Instance, /, *args: Any, **options: Any) -> None:
        what = f"{library}, whose C code uses the host's network"
        raise rejected(instance, what, "use a client that is based on asyncio's sockets")

    return in_pods(reject)


LIBRARIES: Final = PatchSet(
    {
        "aiohttp.AsyncResolver: resolve": in_pods(_resolve),
        "aiohttp.TCPConnector: _resolve_host": _resolve_host,
        "subprocess.Popen: __init__": in_pods(start_program),
        "multiprocessing.process.BaseProcess: start": in_pods(reject_python_child),
        "multiprocessing.pool.Pool: _repopulate_pool": in_pods(_start_workers),
        "multiprocessing.pool.Pool: apply_async _map_async imap imap_unordered": in_pods(_pool_job),
        "concurrent.futures.process.ProcessPoolExecutor: submit": in_pods(reject_python_child),
        "uvloop.Loop: __new__": in_pods(_ordinary_loop),
        "trio._core._thread_cache.ThreadCache: start_thread_soon": in_pods(_start_trio_job),
        "urllib3.connectionpool: is_connection_dropped": _is_dropped,
        "httpcore._backends.sync.SyncStream: get_extra_info": _stream_info,
        "redis.connection.AbstractConnection: connect": _connect_redis,
        "aiodns.DNSResolver: getaddrinfo gethostbyname gethostbyaddr": _rejected("aiodns"),
        "aiodns.DNSResolver: query query_dns getnameinfo": _rejected("aiodns"),
        "grpc._channel.Channel: __init__": _rejected("grpc"),
        "grpc.aio._channel.Channel: __init__": _rejected("grpc"),
        # ``connect`` calls it first; ``psycopg.connect`` is bound during the import.
        "psycopg.Connection: _get_connection_params": _rejected("psycopg"),
        "psycopg.AsyncConnection: _get_connection_params": _rejected("psycopg"),
        "psycopg2: _connect": _rejected("psycopg2"),
    }
)
