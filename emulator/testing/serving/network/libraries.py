"""Client libraries whose name lookups or connections bypass Python's sockets."""

from __future__ import annotations

import contextlib
import contextvars
import functools
import multiprocessing.process
import weakref
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.emulator.testing.instances.instance import CURRENT
from podwire.emulator.testing.serving.network.errors import rejected, warn_of_subprocess
from podwire.emulator.testing.serving.network.socket_hooks import is_foreign

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.testing.patches.installer import Patches

    Original = Callable[..., Any]

# Where libraries enter the C code that opens sockets: module, class (if any) and functions.
NATIVE_CLIENTS: Final = (
    ("aiodns", "DNSResolver", "getaddrinfo gethostbyname gethostbyaddr query query_dns"),
    ("grpc._channel", "Channel", "__init__"),
    ("grpc.aio._channel", "Channel", "__init__"),
    ("psycopg", "Connection", "connect"),
    ("psycopg", "AsyncConnection", "connect"),
    # psycopg.connect is bound during the import, and calls this, whose module varies.
    ("psycopg.connection", "BaseConnection", "_connect_gen"),
    ("psycopg._connection_base", "BaseConnection", "_connect_gen"),
    ("psycopg2", "", "_connect"),
)

# Whose lookups are in the DNS cache of each aiohttp connector; the test's by default.
_CACHE_OWNERS: Final[weakref.WeakKeyDictionary[aiohttp.TCPConnector, object]] = (
    weakref.WeakKeyDictionary()
)


def hook_libraries(patches: Patches) -> None:
    """Keep the lookups and pools of libraries within the pod, and reject native clients."""
    patches.wrap(aiohttp.AsyncResolver, "resolve", _resolve)
    if hasattr(aiohttp.TCPConnector, "_resolve_host"):
        patches.wrap(aiohttp.TCPConnector, "_resolve_host", _resolve_host)
    patches.wrap(multiprocessing.process.BaseProcess, "start", _start_process)
    hooks: list[tuple[str, str, str, Callable[..., Any]]] = [
        ("urllib3.connectionpool", "", "is_connection_dropped", _is_dropped),
        ("httpcore._backends.sync", "SyncStream", "get_extra_info", _stream_info),
        ("redis.connection", "AbstractConnection", "connect", _connect_redis),
        ("multiprocessing.pool", "Pool", "apply_async _map_async imap imap_unordered", _pool_job),
        *(
            (*each, functools.partial(_reject, each[0].partition(".")[0]))
            for each in NATIVE_CLIENTS
        ),
    ]

    def hook_module(imported: str, module: Any) -> None:
        for module_name, class_name, functions, hook in hooks:
            for name in functions.split() if module_name == imported else ():
                # Other versions of the library may lack it.
                with contextlib.suppress(AttributeError):
                    patches.wrap(getattr(module, class_name) if class_name else module, name, hook)

    patches.when_imported(dict.fromkeys(each[0] for each in hooks), hook_module)


def _is_dropped(original: Original, connection: Any) -> Any:
    """Make a shared pool of requests or urllib3 replace the connection of another pod."""
    return is_foreign(getattr(connection, "sock", None)) or original(connection)


def _stream_info(original: Original, stream: Any, info: str) -> Any:
    """Make a shared ``httpx.Client`` replace the connection of another pod."""
    if info == "is_readable" and is_foreign(original(stream, "socket")):
        return True
    return original(stream, info)


def _connect_redis(original: Original, connection: Any, *args: Any, **options: Any) -> Any:
    """Make a shared ``redis.Redis`` replace the connection of another pod."""
    if is_foreign(getattr(connection, "_sock", None)):
        connection.disconnect()
    return original(connection, *args, **options)


def _pool_job(original: Original, pool: Any, /, func: Original, *args: Any, **options: Any) -> Any:
    """The workers of a multiprocessing pool may have started outside the pod."""
    if (instance := CURRENT.get()) is None:
        return original(pool, func, *args, **options)
    from multiprocessing.pool import ThreadPool

    if not isinstance(pool, ThreadPool):
        warn_of_subprocess(instance)
        return original(pool, func, *args, **options)

    def job(*args: Any, **options: Any) -> Any:
        context = contextvars.Context()
        context.run(CURRENT.set, instance)
        return context.run(func, *args, **options)

    return original(pool, job, *args, **options)


def _resolve(original: Original, resolver: Any, *args: Any, **options: Any) -> Any:
    """aiohttp prefers aiodns if it is installed, which would query the host's name server."""
    if CURRENT.get() is None:
        return original(resolver, *args, **options)
    return aiohttp.ThreadedResolver().resolve(*args, **options)


def _resolve_host(original: Original, connector: Any, *args: Any, **options: Any) -> Any:
    """A shared session must not use one pod's answers in another pod, or on the host."""
    if _CACHE_OWNERS.get(connector) is not CURRENT.get():
        _CACHE_OWNERS[connector] = CURRENT.get()
        connector.clear_dns_cache()
    return original(connector, *args, **options)


def _start_process(original: Original, process: Any) -> None:
    """The start methods other than fork raise no audit event."""
    if (instance := CURRENT.get()) is not None:
        warn_of_subprocess(instance)
    original(process)


def _reject(library: str, original: Original, /, *args: Any, **options: Any) -> Any:
    if (instance := CURRENT.get()) is not None:
        what = f"{library}, whose C code uses the host's network"
        raise rejected(instance, what, "use a client that is based on asyncio's sockets")
    return original(*args, **options)
