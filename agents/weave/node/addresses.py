"""Coroutines that request addresses from the allocator and wait for the result."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.weave.core.ipam.allocator import RETRY_S
from podwire.agents.weave.core.ipam.requests import AddressError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.weave.core.ipam.allocator import Allocator
    from podwire.agents.weave.core.ipam.requests import Request, ResultCallback
    from podwire.agents.weave.core.ipam.storage import Address
    from podwire.emulator.net.addr import Prefix


class Addresses:
    """Waits for an ``Allocator``; ``update`` sends what the mesh has to send.

    ``on_lost`` gets the containers that have lost their addresses, which another peer owns now.
    """

    def __init__(
        self,
        allocator: Allocator,
        update: Callable[[], None],
        on_lost: Callable[[Sequence[str]], None] = lambda idents: None,
    ) -> None:
        self.allocator = allocator
        self._update = update
        allocator.on_lost = on_lost
        self._is_removed = False
        self._waiting: dict[Request, None] = {}
        self._retry_at = 0.0

    def cancel_requests(self) -> None:
        """Fail the pending requests, because the router has stopped."""
        for request in [*self._waiting]:
            self.allocator.cancel(request)

    async def run(self) -> None:
        """Retry pending requests periodically, until cancelled."""
        now = asyncio.get_running_loop().time
        while True:
            self._retry_at, due_at = now() + RETRY_S, None
            while due_at != self._retry_at:
                due_at = self._retry_at
                await asyncio.sleep(due_at - now())
            self.allocator.retry()
            self._update()

    async def allocate(self, ident: str, subnet: Prefix) -> Address:
        """Return the address of ``ident`` in a subnet; raises AddressError."""
        while True:
            await self._wait_for(lambda done: self.allocator.allocate(ident, subnet, done))
            # The next ring can take the address away before this task resumes.
            if granted := self.allocator.lookup(ident, subnet):
                return granted[0]

    async def claim(self, ident: str, address: Address, *, later: bool = False) -> None:
        """Give ``ident`` this address; raises AddressError."""
        await self._wait_for(lambda done: self.allocator.claim(ident, address, done, later=later))

    async def prime(self) -> None:
        """Wait for the ring."""
        await self._wait_for(self.allocator.prime)

    async def _wait_for(self, begin: Callable[[ResultCallback], Request]) -> None:
        if self._is_removed:
            raise AddressError("this node is being removed from the cluster")
        future = asyncio.get_running_loop().create_future()

        def done(error: AddressError | None) -> None:
            if future.done():
                return
            if error is None:
                future.set_result(None)
            else:
                future.set_exception(error)

        request = begin(done)
        self._update()
        if not (future.done() or self._waiting) and self.allocator.has_ring:
            # A retry before the donor has had time to respond would request from a second one.
            self._retry_at = future.get_loop().time() + RETRY_S
        self._waiting[request] = None
        try:
            await future
        except asyncio.CancelledError:
            self.allocator.cancel(request)
            raise
        finally:
            del self._waiting[request]

    def delete(self, ident: str) -> None:
        """Free all addresses of ``ident``; raises AddressError if it has none."""
        self.allocator.delete(ident)
        self._update()

    def free(self, ident: str, ip: int) -> None:
        """Free one address; raises AddressError if ``ident`` does not have it."""
        self.allocator.free(ident, ip)
        self._update()

    def take_over(self, peer: str) -> int:
        """See ``Allocator.take_over``."""
        count = self.allocator.take_over(peer)
        self._update()
        return count

    def leave(self, *, for_good: bool = False) -> None:
        """See ``Allocator.leave``; after one ``for_good`` no address is allocated here."""
        self._is_removed |= for_good
        self.allocator.leave()
        self._update()
