"""Requests for addresses, which may have to wait."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.weave.core.ipam.storage import Address
    from podwire.emulator.net.addr import Prefix

    # Called with None, or with the reason why not.
    ResultCallback = Callable[["AddressError | None"], None]


class AddressError(PodwireError):
    """A request for an address that cannot be granted, in upstream's words."""


@dataclass(eq=False, slots=True)
class Request:
    """Something that may have to wait; ``answer`` is called once."""

    ident: str
    answer: ResultCallback
    kind: str
    is_answered: bool = field(default=False, init=False)

    def finish(self, error: AddressError | None = None) -> None:
        """Answer, if that has not been done."""
        if not self.is_answered:
            self.is_answered = True
            self.answer(error)


@dataclass(eq=False, slots=True)
class Allocation(Request):
    """Wants an address in a subnet."""

    subnet: Prefix


@dataclass(eq=False, slots=True)
class Claim(Request):
    """Wants this address.  With ``later`` it succeeds immediately, and the claim continues."""

    address: Address
    later: bool
    tries: int = 0
