"""``podwire.SyncCluster``: the cluster for plain tests, scripts and notebooks.

Its arguments, methods and properties are derived from those of ``Cluster`` when this module is
imported.  Type checkers and editors read them in sync_methods.pyi, which ``make generate`` writes.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import json
import threading
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.testing.blocks import SyncBlock
from podwire.testing.cluster import Cluster
from podwire.testing.cluster_objects import TIMEOUT_S
from podwire.testing.cluster_programs import DEFAULT_CLIENT
from podwire.testing.event_loop import warn_if_frozen
from podwire.testing.instances.instance import outside_pods
from podwire.testing.polling import poll_blocking
from podwire.testing.serving.sync_process import SyncProcess
from podwire.testing.sync_node import SyncNode
from podwire.testing.unawaited import expect_use, rejecting_unused

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Mapping
    from contextlib import AbstractAsyncContextManager

    from podwire.emulator.net.events import Event
    from podwire.testing.history.recorder import History
    from podwire.testing.sync_methods import SyncMethods
else:
    SyncMethods = object


# Their results can only be used on an event loop.
ASYNC_ONLY: Final = ("session", "kr8s", "api_client")
_PROCESS: Final = "asyncio.subprocess.Process"


class Response(NamedTuple):
    """The HTTP response that ``SyncCluster.request`` returns.

    ``status`` is the status code, ``headers`` a case-insensitive mapping of the response headers,
    and ``content`` the body as bytes.
    """

    status: int
    headers: Mapping[str, str]
    content: bytes

    @property
    def text(self) -> str:
        """The body decoded as UTF-8, with invalid bytes replaced."""
        return self.content.decode(errors="replace")

    def json(self) -> Any:
        """Parse the body as JSON and return the value; raise ``ValueError`` if it is invalid."""
        return json.loads(self.content)


class SyncCluster(SyncMethods):
    """The synchronous form of ``Cluster``, for plain tests, scripts and notebooks.

        with SyncCluster(nodes=2) as cluster:
            cluster.apply("web.yaml")
            cluster.wait("deployment/web")
            print(cluster.request("http://web/").text)

    The arguments, results and exceptions are those of ``Cluster``, with ``with`` in place of
    ``async with``.  Virtual time is not supported.  Served applications run in a background thread.
    Methods raise ``UsageError`` outside the ``with`` block.  The methods of the process that
    ``run`` yields, and of its pipes, block: ``process.wait(timeout)``.

    ``cluster`` wraps a running ``Cluster``, such as a fixture's.  The ``with`` block then only
    connects to that cluster, and neither starts nor stops it.  Passing other arguments with it
    raises ``UsageError``.
    """

    def _prepare(self, cluster: Cluster | None, arguments: Mapping[str, Any]) -> None:
        """Prepare a new cluster with ``arguments``, or wrap the running ``cluster``."""
        defaults = inspect.signature(Cluster).parameters
        is_configured = any(value != defaults[name].default for name, value in arguments.items())
        if cluster is not None and is_configured:
            raise UsageError(
                "SyncCluster(cluster=…) wraps a running cluster and takes no other arguments; "
                "pass them to that Cluster"
            )
        self._is_own = cluster is None
        self._cluster = cluster or Cluster(**arguments)
        self._loop: asyncio.AbstractEventLoop  # made when the thread starts
        self._thread = threading.Thread(target=self._run_loop, name="podwire", daemon=True)
        self._stack = contextlib.ExitStack()
        self._has_exited = False

    @classmethod
    def attach(cls, name: str | None = None) -> SyncCluster:
        """Use the running cluster ``name`` during a ``with`` block.  See ``Cluster.attach``."""
        attached = cls(cluster=Cluster.attach(name))
        attached._is_own = True
        return attached

    def _run_loop(self) -> None:
        asyncio.set_event_loop(self._loop)
        try:
            self._loop.run_forever()
            self._loop.run_until_complete(self._loop.shutdown_asyncgens())
        finally:
            self._loop.close()

    def _do[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the thread and return its result."""
        if not self._thread.is_alive():
            work.close()
            raise UsageError("call this method inside 'with SyncCluster(…) as cluster:'")
        # It is the test's work, even if a thread of served code asks for it.
        future = outside_pods().run(asyncio.run_coroutine_threadsafe, work, self._loop)
        try:
            return future.result()
        except BaseException:  # from Ctrl-C or a signal handler, such as pytest-timeout's
            future.cancel()
            raise

    @contextlib.contextmanager
    def _within[T](self, make: Callable[[], AbstractAsyncContextManager[T]]) -> Generator[T]:
        """Create and enter an async context manager in the loop's thread, for a plain ``with``."""
        manager, value = self._do(_enter(make))
        try:
            yield value
        except BaseException as error:
            if not self._do(_exit(manager, error)):
                raise
        else:
            self._do(_exit(manager, None))

    def __enter__(self) -> SyncCluster:
        """Start the cluster; raise ``PodwireError`` if it fails to start."""
        self._loop = asyncio.new_event_loop()
        self._thread.start()
        self._stack.enter_context(rejecting_unused(self))
        self._stack.callback(self._thread.join)
        self._stack.callback(self._loop.call_soon_threadsafe, self._loop.stop)
        try:
            if self._is_own:
                self._stack.enter_context(self._within(lambda: self._cluster))
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(self, *exc: Any) -> None:
        self._has_exited = True
        self._stack.__exit__(*exc)  # the cluster is described if an exception stops it

    @property
    def name(self) -> str:
        """The name of the cluster, for ``podwire --name``."""
        return self._cluster.name

    def events(self) -> Generator[Event]:
        """Yield a snapshot, then wait for each change of the topology; see ``Cluster.events``."""
        stream = self._cluster.events()
        try:
            while not self._has_exited and (event := self._do(_next(stream))) is not None:
                yield event
        finally:
            if self._thread.is_alive() and not self._has_exited:
                self._do(_close(stream))

    def node(self, name: str) -> SyncNode:
        """Return the ``SyncNode`` for the machine ``name``.  See ``Cluster.node``."""
        return SyncNode(self._cluster.node(name), self)

    def until[T](
        self,
        read: Callable[[], T],
        predicate: Callable[[T], object] = bool,
        *,
        timeout: float = TIMEOUT_S,
    ) -> T:
        """Call ``read`` until its value satisfies ``predicate``.  See ``Cluster.until``.

        Both functions run in the calling thread, and ``timeout`` does not interrupt them.
        """
        __tracebackhide__ = True
        return poll_blocking(read, predicate, timeout)

    def history(
        self,
        *,
        unknown: type[Exception] | tuple[type[Exception], ...] = (),
        failed: type[Exception] | tuple[type[Exception], ...] = (),
    ) -> History:
        """Return a new ``History`` of the operations of clients.  See ``Cluster.history``."""
        return self._cluster.history(unknown=unknown, failed=failed)

    def request(
        self,
        url: str,
        *,
        method: str = "GET",
        pod: str = DEFAULT_CLIENT,
        namespace: str = "default",
        **options: Any,
    ) -> Response:
        """Send an HTTP request from inside a pod, and return the ``Response``.

        ``url`` is resolved by cluster DNS, and ``method`` is the HTTP method.  If ``pod`` does not
        exist in ``namespace``, it is created for this request.  ``options`` are passed to
        ``aiohttp.ClientSession.request``, for example ``json``, ``data``, ``headers`` and
        ``timeout``.

        An error status is not an exception.  Raises ``aiohttp.ClientError`` or ``TimeoutError`` if
        the request fails.
        """

        async def ask() -> Response:
            async with (
                self._cluster.session(pod=pod, namespace=namespace) as http,
                http.request(method, url, **options) as answer,
            ):
                return Response(answer.status, answer.headers, await answer.read())

        return self._do(ask())


async def _next[T](stream: AsyncGenerator[T]) -> T | None:
    return await anext(stream, None)


async def _close[T](stream: AsyncGenerator[T]) -> None:
    await stream.aclose()


async def _enter[T](
    make: Callable[[], AbstractAsyncContextManager[T]],
) -> tuple[AbstractAsyncContextManager[T], T]:
    manager = make()
    return manager, await manager.__aenter__()


async def _exit(manager: AbstractAsyncContextManager[Any], error: BaseException | None) -> bool:
    if error is None:
        return bool(await manager.__aexit__(None, None, None))
    return bool(await manager.__aexit__(type(error), error, error.__traceback__))


def _described(
    function: Callable[..., Any], name: str, signature: inspect.Signature, doc: str
) -> Callable[..., Any]:
    """Give a derived function the name, signature and docstring that ``help`` shows."""
    function.__name__, function.__qualname__ = name, f"SyncCluster.{name}"
    function.__doc__ = doc
    vars(function)["__signature__"] = signature
    return function


def _summary(function: Callable[..., Any]) -> str:
    """Return the first line of a docstring, reworded for synchronous code."""
    line = (function.__doc__ or "").partition("\n")[0]
    return line.replace("an ``async with``", "a ``with``").replace("``async with``", "``with``")


def _bound(method: Callable[..., Any], *args: Any, **options: Any) -> dict[str, Any]:
    """Return a call's arguments by name; raise TypeError like a function with that signature."""
    try:
        return inspect.signature(method).bind(*args, **options).arguments
    except TypeError as error:
        raise TypeError(f"{method.__qualname__}() {error}") from None


def _constructor() -> Callable[..., None]:
    """Derive ``__init__``, which takes ``cluster`` instead of ``time``."""

    def construct(self: SyncCluster, /, *args: Any, **options: Any) -> None:
        arguments = _bound(construct, self, *args, **options)
        del arguments["self"]
        self._prepare(arguments.pop("cluster", None), arguments)

    signature = inspect.signature(Cluster.__init__)
    parameters = dict(signature.parameters)
    parameters["time"] = parameters["time"].replace(
        name="cluster", default=None, annotation="Cluster | None"
    )
    signature = signature.replace(parameters=list(parameters.values()))
    doc = "Prepare a new cluster, or wrap the running ``cluster``."
    return _described(construct, "__init__", signature, doc)


def _property(name: str, getter: Callable[[Cluster], Any]) -> property:
    def get(self: SyncCluster) -> Any:
        return getter(self._cluster)

    return property(_described(get, name, inspect.signature(getter), _summary(getter)))


def derive_method(name: str, method: Callable[..., Any]) -> Callable[..., Any] | None:
    """Derive the blocking form of a coroutine or an ``async with`` block; None for others."""
    signature = inspect.signature(method)
    # Annotations are source text in this project.
    result: str = signature.return_annotation

    def call(self: SyncCluster, /, *args: Any, **options: Any) -> Any:
        warn_if_frozen()
        return self._do(getattr(self._cluster, name)(*args, **options))

    @contextlib.contextmanager
    def enter(self: SyncCluster, args: Any, options: Any) -> Generator[Any]:
        with self._within(lambda: getattr(self._cluster, name)(*args, **options)) as value:
            if _PROCESS not in result:
                yield value
            elif isinstance(value, dict):
                yield {pod: SyncProcess(process, self._do) for pod, process in value.items()}
            else:
                yield SyncProcess(value, self._do)

    def block(self: SyncCluster, /, *args: Any, **options: Any) -> Any:
        _bound(block, self, *args, **options)  # wrong arguments fail before the block is entered
        manager = SyncBlock(f"cluster.{name}(…)", enter(self, args, options))
        expect_use(manager, self, manager.problem)
        return manager

    call.__type_params__ = block.__type_params__ = method.__type_params__
    doc = f"{_summary(method)}  See ``Cluster.{name}``."
    if inspect.iscoroutinefunction(inspect.unwrap(method)):
        return _described(call, name, signature, doc)
    outer, _, inner = result.partition("[")
    if outer not in ("AbstractAsyncContextManager", "AsyncGenerator"):
        return None
    blocking = f"AbstractContextManager[{inner.replace(_PROCESS, 'SyncProcess')}"
    return _described(block, name, signature.replace(return_annotation=blocking), doc)


def _derived_members() -> dict[str, Any]:
    """Return what ``SyncCluster`` gets from ``Cluster``, except what it defines itself."""
    members: dict[str, Any] = {"__init__": _constructor()}
    for base in reversed(Cluster.__mro__):
        for name, member in vars(base).items():
            if name.startswith("_") or name in ASYNC_ONLY or name in vars(SyncCluster):
                continue
            if isinstance(member, property) and member.fget is not None:
                members[name] = _property(name, member.fget)
            elif inspect.isfunction(member) and (method := derive_method(name, member)):
                members[name] = method
    return members


DERIVED: Final = _derived_members()
for _name, _member in DERIVED.items():
    setattr(SyncCluster, _name, _member)
