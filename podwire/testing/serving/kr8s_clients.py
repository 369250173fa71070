"""Gives the test and each instance separate kr8s clients.

kr8s caches its clients by thread and event loop, which the test and all pods share.  A call without
arguments awaits the cached client that was created without any.  Podwire creates that one, from a
subclass whose ``await`` returns the caller's client.  No attribute of kr8s is replaced.

The synchronous API runs all calls on one event loop in a background thread, which has a cache too.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import sys
import threading
import traceback
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances.instance import CURRENT, State, outside_pods
from podwire.testing.patches.import_hook import ImportHook
from podwire.testing.patches.installer import assign
from podwire.testing.serving.network.errors import RUN, fail_once
from podwire.testing.simulation.membership import member_of

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from podwire.testing.instances.instance import Instance

RUNNER_THREAD: Final = "Kr8sSyncRunnerThread"
# What ``kr8s.api()`` passes to the constructor; these arguments are the key of the cache.
NO_ARGUMENTS: Final = dict.fromkeys(("url", "kubeconfig", "serviceaccount", "namespace", "context"))

# The instance that has used each client first; None for the test.
_OWNERS: Final[weakref.WeakKeyDictionary[Any, weakref.ref[Instance] | None]] = (
    weakref.WeakKeyDictionary()
)
# The workload of that instance, whose replicas and restarts have one service account.
_WORKLOADS: Final[weakref.WeakKeyDictionary[Any, str]] = weakref.WeakKeyDictionary()
# The instances that have sent requests from the background thread.
_RUNNER_USERS: Final[weakref.WeakSet[Instance]] = weakref.WeakSet()
# The cache refers to its clients only weakly.
_DISPATCHERS: Final[weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, Any]] = (
    weakref.WeakKeyDictionary()
)


@contextlib.contextmanager
def separate_kr8s_clients() -> Generator[None]:
    """Keep the clients apart on the running loop, also if kr8s is imported during the block."""
    loop = asyncio.get_running_loop()

    def prepare() -> None:
        if asyncio._get_running_loop() is loop:
            _add_dispatcher(sys.modules["kr8s"].asyncio.Api)
        else:
            loop.call_soon_threadsafe(prepare, context=outside_pods())

    if sys.modules.get("kr8s") is not None:
        prepare()
        if any(thread.name == RUNNER_THREAD for thread in threading.enumerate()):
            _prepare_runner()
        yield
        return
    import_hook = ImportHook({"kr8s": prepare})
    sys.meta_path.insert(0, import_hook)
    try:
        yield
    finally:
        import_hook.remove()


def is_shared_thread(new: threading.Thread) -> bool:
    """Return whether a thread is kr8s's background thread, or one that it starts for its jobs."""
    return RUNNER_THREAD in (new.name, threading.current_thread().name)


def start_shared_thread(start: Callable[[threading.Thread], None], new: threading.Thread) -> None:
    """Start such a thread outside all pods and simulations, because it outlives them."""
    if new.name == RUNNER_THREAD:
        _check_real_time()
        _prepare_new_runner(new)
    with member_of(None):
        outside_pods().run(start, new)


def is_runner() -> bool:
    """Return whether the caller runs in kr8s's background thread."""
    return threading.current_thread().name == RUNNER_THREAD


def check_frozen_runner(instance: Instance) -> None:
    """Fail the test if the background thread, which a frozen instance stops, has other work."""
    loop: Any = asyncio._get_running_loop()
    callers = [each._context.get(CURRENT) for each in list(getattr(loop, "_ready", ()))]
    callers += [each for each in list(_RUNNER_USERS) if each.state is State.RUNNING]
    if any(each is not instance for each in callers):
        fail_once(
            instance,
            "is frozen in a call of kr8s's synchronous API, which also stops such calls of other "
            f"pods and of the test: use kr8s.asyncio, or {RUN}",
        )


def _check_real_time() -> None:
    if (instance := CURRENT.get()) is not None and isinstance(instance.loop, SimLoop):
        fail_once(
            instance,
            "uses kr8s's synchronous API, whose background thread does not work in virtual time: "
            f"use kr8s.asyncio, or use real time, or {RUN}",
        )


def _prepare_new_runner(thread: Any) -> None:
    """Add the dispatcher before the thread accepts calls, for which replicas may already wait."""
    run, (accept_calls,) = thread._target, thread._args

    async def main() -> None:
        _add_dispatcher(sys.modules["kr8s"].Api)
        await accept_calls()

    assign("threading.Thread: run", thread, functools.partial(run, main))


def _prepare_runner() -> None:
    async def prepare() -> None:
        _add_dispatcher(sys.modules["kr8s"].Api)

    with member_of(None):
        outside_pods().run(sys.modules["kr8s._async_utils"].Portal().call, prepare)


def note_request() -> None:
    """If kr8s is sending a request, record its client's owner, and fail if programs share it."""
    if "kr8s" not in sys.modules or (client := _calling_client()) is None:
        return
    user = CURRENT.get()
    owner = _OWNERS.setdefault(client, _reference(user))
    if user is None or owner is None:  # the address of the test's client is rejected
        return
    if is_runner():
        _check_real_time()
        _RUNNER_USERS.add(user)
    if (workload := _WORKLOADS.setdefault(client, user.workload)) != user.workload:
        fail_once(
            user,
            f"shares a kr8s client, and so its token, with {workload}: call kr8s's api() without "
            f"arguments whenever the program starts, or {RUN}",
        )


def _calling_client() -> Any:
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_globals.get("__name__") == "kr8s._api" and "self" in frame.f_code.co_varnames:
            return frame.f_locals["self"]
    return None


def _reference(instance: Instance | None) -> weakref.ref[Instance] | None:
    return None if instance is None else weakref.ref(instance)


def _cache() -> dict[Any, Any]:
    """Return a copy of kr8s's cache for the running loop."""
    caches = getattr(sys.modules["kr8s"].Api, "_instances", {})
    return dict(caches.get(f"{threading.get_ident()}.{id(asyncio.get_running_loop())}", {}))


def _add_dispatcher(client_class: Any) -> None:
    cache, loop = _cache(), asyncio.get_running_loop()
    if loop not in _DISPATCHERS:
        replaced = cache.get(frozenset(NO_ARGUMENTS.items()))
        _DISPATCHERS[loop] = _dispatcher_class(client_class)(replaced)
    for client in cache.values():
        _OWNERS.setdefault(client, None)


def _close_with(instance: Instance, client: Any) -> None:
    """Close a client's connections when its instance dies; the background loop outlives it."""
    loop = asyncio.get_running_loop()

    def close() -> None:
        del instance.sockets[close]
        if (session := getattr(client, "_session", None)) is not None:
            outside_pods().run(asyncio.run_coroutine_threadsafe, session.aclose(), loop)

    instance.sockets[close] = close


@functools.cache
def _dispatcher_class(client_class: Any) -> Any:
    class Dispatcher(client_class):  # type: ignore[misc]
        """Takes the place of the default client in the cache."""

        def __init__(self, of_test: Any) -> None:
            self._of_test = weakref.WeakSet([] if of_test is None else [of_test])
            self._enter_cache()

        def _enter_cache(self) -> None:
            super().__init__(**NO_ARGUMENTS, bypass_factory=True)

        def __await__(self) -> Any:
            return (self._find_client() or self._create_client()).__await__()

        def _find_client(self) -> Any:
            """Choose as kr8s does, but only among the caller's clients."""
            instance = CURRENT.get()
            if instance is not None and self in instance.kr8s_clients:
                return instance.kr8s_clients[self]
            defaults = self._of_test if instance is None else ()
            caller = _reference(instance)
            others = [each for each in _cache().values() if _OWNERS.get(each) is caller]
            return next((each for each in (*defaults, *others) if each is not self), None)

        def _create_client(self) -> Any:
            client = client_class(**NO_ARGUMENTS, bypass_factory=True)
            self._enter_cache()  # the new client has displaced it
            instance = CURRENT.get()
            _OWNERS[client] = _reference(instance)
            if instance is None:
                self._of_test.add(client)
            else:
                instance.kr8s_clients[self] = client
                if is_runner():
                    _close_with(instance, client)
            return client

    return Dispatcher
