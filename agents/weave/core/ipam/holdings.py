"""The addresses of this node's containers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.weave.core.ipam.requests import AddressError
from podwire.agents.weave.core.ipam.space import Space
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.agents.weave.core.ipam.requests import Claim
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

    def lose(self, idents: Sequence[str]) -> None:
        """Drop the allocations of containers that still use them, and report that."""
        for ident in idents:
            for ip, _ in self.owned.pop(ident):
                self.space.release(ip)
        if idents:
            self.on_lost(idents)

    def outside_own_ranges(self, pool: Prefix) -> list[str]:
        """Return the containers with an address of the pool that another peer owns."""
        return [
            ident
            for ident, addresses in self.owned.items()
            if any(ip in pool and ip not in self.space for ip, _ in addresses)
        ]

    def reject(self, claim: Claim, reason: str) -> None:
        """Fail a claim; if it has succeeded in advance, its container uses the address by now."""
        if claim.is_answered:
            self.on_lost([claim.ident])
        claim.finish(AddressError(reason))

    def holds(self, ident: str, ip: int) -> bool:
        """Return whether an address is allocated to ``ident``."""
        return any(address.ip == ip for address in self.owned.get(ident, ()))

    def lookup(self, ident: str, subnet: Prefix) -> tuple[Address, ...]:
        """The addresses that ``ident`` has in a subnet."""
        return tuple(address for address in self.owned.get(ident, ()) if address.ip in subnet)

    def holder(self, ip: int) -> str | None:
        """Return the container that has an address."""
        return next((ident for ident in self.owned if self.holds(ident, ip)), None)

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
