"""The addresses of this node's containers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.weave.core.ipam.requests import AddressError
from podwire.agents.weave.core.ipam.space import Space
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.agents.weave.core.ipam.storage import Address
    from podwire.emulator.net.addr import Prefix


class Holdings:
    """The addresses of each container, and what is free in the own ranges."""

    def __init__(self) -> None:
        self.space = Space()
        self.owned: dict[str, tuple[Address, ...]] = {}
        # Gets the containers whose addresses another peer owns now.
        self.on_lost: Callable[[Sequence[str]], None] = lambda idents: None

    def restore(self, owned: Mapping[str, tuple[Address, ...]]) -> None:
        """Restore the stored allocations; the peer's ranges must already be set."""
        self.owned = dict(owned)
        for addresses in owned.values():
            for ip, _ in addresses:
                self.space.use(ip)

    def lose_all(self) -> None:
        """Drop all allocations, because this peer no longer owns any range."""
        lost = [*self.owned]
        self.owned.clear()
        if lost:
            self.on_lost(lost)

    def lookup(self, ident: str, subnet: Prefix) -> tuple[Address, ...]:
        """The addresses that ``ident`` has in a subnet."""
        return tuple(address for address in self.owned.get(ident, ()) if address.ip in subnet)

    def holder(self, ip: int) -> str | None:
        """Return the container that has an address."""
        for ident, addresses in self.owned.items():
            if any(address.ip == ip for address in addresses):
                return ident
        return None

    def give(self, ident: str, address: Address) -> None:
        """Give a container one more address."""
        self.space.use(address.ip)
        self.owned[ident] = (*self.owned.get(ident, ()), address)

    def delete(self, ident: str) -> None:
        """Free all addresses of ``ident``; raises AddressError if it has none."""
        if ident not in self.owned:
            raise AddressError(f"Delete: no addresses for {ident}")
        for ip, _ in self.owned.pop(ident):
            self.space.release(ip)

    def free(self, ident: str, ip: int) -> None:
        """Free one address; raises AddressError if ``ident`` does not have it."""
        owned = self.owned.get(ident, ())
        left = tuple(address for address in owned if address.ip != ip)
        if left == owned:
            raise AddressError(f"Free: address {format_ip(ip)} not found for {ident}")
        self.owned[ident] = left
        if not left:
            del self.owned[ident]
        self.space.release(ip)
