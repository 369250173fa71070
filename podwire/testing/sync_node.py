"""``podwire.SyncNode``: the routing state of one machine, for synchronous code."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

from podwire.testing.blocks import NodeHandle, SyncBlock
from podwire.testing.unawaited import expect_use

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine
    from contextlib import AbstractAsyncContextManager, AbstractContextManager

    from podwire.emulator.host.control.routing_state import NodeEvent, Route, Session, Subnet
    from podwire.testing.node import Node


class _LoopThread(Protocol):
    """The methods with which ``SyncCluster`` runs asynchronous code."""

    def _do[T](self, work: Coroutine[Any, Any, T]) -> T: ...

    def _within[T](
        self, make: Callable[[], AbstractAsyncContextManager[T]]
    ) -> AbstractContextManager[T]: ...


class SyncNode(NodeHandle):
    """The synchronous form of ``Node``, as ``SyncCluster.node`` returns it."""

    def __init__(self, node: Node, thread: _LoopThread) -> None:
        self._node, self._thread = node, thread

    def __eq__(self, other: object) -> bool:
        return self._node == other._node if isinstance(other, SyncNode) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._node)

    def __repr__(self) -> str:
        return f"SyncNode({self.name!r})"

    @property
    def name(self) -> str:
        """The host name."""
        return self._node.name

    @property
    def address(self) -> str:
        """The address in the emulated network."""
        return self._node.address

    def subnets(self) -> tuple[Subnet, ...]:
        """Return the subnets from which this node's pods get addresses."""
        return self._thread._do(self._node.subnets())

    def routes(self, to: str | None = None) -> tuple[Route, ...]:
        """Return all routes, or those for the prefix or address ``to``."""
        return self._thread._do(self._node.routes(to))

    def sessions(self, peer: str | None = None) -> tuple[Session, ...]:
        """Return all sessions, or those with ``peer``."""
        return self._thread._do(self._node.sessions(peer))

    def events(self) -> AbstractContextManager[list[NodeEvent]]:
        """Record the changes of subnets, routes and sessions during a ``with`` block."""
        call = f"cluster.node({self.name!r}).events()"
        made = SyncBlock(call, self._thread._within(self._node.events))
        expect_use(made, self._thread, made.problem)
        return made
