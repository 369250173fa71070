"""Client libraries whose name lookups or connections bypass Python's sockets."""

from __future__ import annotations

import contextlib
import functools
import importlib
import multiprocessing.process
import sys
import weakref
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.emulator.testing.serving.dialing.errors import rejected, rejected_subprocess
from podwire.emulator.testing.serving.instance import CURRENT

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.testing.serving.dialing.patches import Patches

    Original = Callable[..., Any]

# Where libraries enter the C code that opens sockets: module, class (if any) and functions.
NATIVE_CLIENTS: Final = (
    ("aiodns", "DNSResolver", "getaddrinfo gethostbyname gethostbyaddr query query_dns"),
    ("grpc._channel", "Channel", "__init__"),
    ("grpc.aio._channel", "Channel", "__init__"),
    ("psycopg", "Connection", "connect"),
    ("psycopg", "AsyncConnection", "connect"),
    ("psycopg2", "", "_connect"),
)

# Whose lookups are in the DNS cache of each aiohttp connector; the test's by default.
_CACHE_OWNERS: Final[weakref.WeakKeyDictionary[aiohttp.TCPConnector, object]] = (
    weakref.WeakKeyDictionary()
)


def hook_libraries(patches: Patches) -> None:
    """Route aiohttp's lookups through the pod, and reject the imported native clients."""
    patches.wrap(aiohttp.AsyncResolver, "resolve", _resolve)
    if hasattr(aiohttp.TCPConnector, "_resolve_host"):
        patches.wrap(aiohttp.TCPConnector, "_resolve_host", _resolve_host)
    patches.wrap(multiprocessing.process.BaseProcess, "start", _start_process)
    for module, class_name, functions in NATIVE_CLIENTS:
        library = module.partition(".")[0]
        if library not in sys.modules:
            continue
        for name in functions.split():
            # Other versions of the library may lack it.
            with contextlib.suppress(ImportError, AttributeError):
                found = importlib.import_module(module)
                owner = getattr(found, class_name) if class_name else found
                patches.wrap(owner, name, functools.partial(_reject, library))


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
        raise rejected_subprocess(instance)
    original(process)


def _reject(library: str, original: Original, /, *args: Any, **options: Any) -> Any:
    if (instance := CURRENT.get()) is not None:
        what = f"{library}, whose C code uses the host's network"
        raise rejected(instance, what, "use a client that is based on asyncio's sockets")
    return original(*args, **options)
