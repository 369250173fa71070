"""The settings of one peer."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.net.addr import Prefix

PORT: Final = 6783


@dataclass(frozen=True)
class MeshSettings:
    """The options of ``weave launch``.

    With ``discovery`` a peer also connects to those that others have named.  Frames between two
    peers that are in each other's ``trusted_subnets`` are not encrypted, even with a password.
    ``underlay_mtu`` is that of the network between the nodes.
    """

    port: int = PORT
    password: bytes | None = None
    discovery: bool = True
    # Weave's default since 2.6; 0 is no limit.
    connection_limit: int = 200
    trusted_subnets: tuple[Prefix, ...] = ()
    underlay_mtu: int = 1500
