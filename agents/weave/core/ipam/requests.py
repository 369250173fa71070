"""Requests for addresses, which may have to wait."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.weave.core.ipam.storage import Address
    from podwire.emulator.net.addr import Prefix

    # Called with None on success, or with the reason for the failure.
    ResultCallback = Callable[["AddressError | None"], None]


class AddressError(PodwireError):
    """A request for an address cannot be granted; the message is upstream's."""


@dataclass(eq=False, slots=True)
class Request:
    """A request that may have to wait; ``answer`` is called once with its result."""

    ident: str
    answer: ResultCallback
    kind: str
    is_answered: bool = field(default=False, init=False)

    def finish(self, error: AddressError | None = None) -> None:
        """Report the result, unless it has been reported already."""
        if not self.is_answered:
            self.is_answered = True
            self.answer(error)


@dataclass(eq=False, slots=True)
class Allocation(Request):
    """A request for any address in a subnet."""

    subnet: Prefix


@dataclass(eq=False, slots=True)
class Claim(Request):
    """A request for one address.  With ``later`` it succeeds before the owner has agreed."""

    address: Address
    later: bool
    tries: int = 0
