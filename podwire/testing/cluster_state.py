"""The methods of ``podwire.Cluster`` that read the network's state and wait for it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, overload

from podwire.testing.cluster_lifecycle import ClusterLifecycle
from podwire.testing.cluster_objects import TIMEOUT_S
from podwire.testing.node import Node
from podwire.testing.polling import poll

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable


class ClusterState(ClusterLifecycle):
    """The state of nodes, and waits for any condition."""

    def node(self, name: str) -> Node:
        """Return the ``Node`` that reads the subnets, routes, sessions and events of a machine.

        ``name`` is that of a node, router or client.  Raises ``UsageError`` if there is none.
        """
        return Node(self, name)

    @overload
    async def until[T](
        self,
        read: Callable[[], Awaitable[T]],
        predicate: Callable[[T], object] = bool,
        *,
        timeout: float = TIMEOUT_S,
    ) -> T: ...

    @overload
    async def until[T](
        self,
        read: Callable[[], T],
        predicate: Callable[[T], object] = bool,
        *,
        timeout: float = TIMEOUT_S,
    ) -> T: ...

    async def until(
        self,
        read: Callable[[], Any],
        predicate: Callable[[Any], object] = bool,
        *,
        timeout: float = TIMEOUT_S,
    ) -> Any:
        """Call ``read`` until its value satisfies ``predicate``, and return that value.

            await cluster.until(node.sessions, lambda found: found and all(s.up for s in found))

        Both functions may be asynchronous.  Their exceptions propagate, except that of a ``Node``
        whose daemon is down.  A trace, matrix or command is true if it has succeeded.  The pause
        between reads grows from 20 ms to 1 s, so a brief state can be missed; ``Node.events``
        records those.

        Raises ``TimeoutError`` with the last value after ``timeout`` seconds of the cluster's time,
        and ``UsageError`` if a function calls a method without awaiting or returning the call.
        """
        __tracebackhide__ = True
        return await poll(read, predicate, timeout)
