"""Errors of IPAM, in addition to the datastore's own (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.calico.resources.errors import DatastoreError

if TYPE_CHECKING:
    from podwire.agents.calico.ipam.core.view import Assignments
    from podwire.emulator.net.addr import Prefix

MAX_RETRIES_TEXT = "Max retries hit - excessive concurrent IPAM requests"


class IpamError(DatastoreError):
    """A request that cannot be served."""


class BlockLimitError(IpamError):
    """The host has reached its limit of blocks; ``assignments`` are those made before."""

    def __init__(self, assignments: Assignments) -> None:
        super().__init__("cannot allocate new block due to per host block limit")
        self.assignments = assignments


class ClaimConflictError(IpamError):
    """A block belongs to another host."""

    def __init__(self, cidr: Prefix) -> None:
        super().__init__(f"{cidr} already claimed by another host")


class BlockNotEmptyError(IpamError):
    """A block still has assigned addresses."""

    def __init__(self, cidr: Prefix) -> None:
        super().__init__(f"block '{cidr}' is not empty")
