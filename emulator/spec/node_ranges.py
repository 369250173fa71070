"""The ranges from which the control plane gives each Node its ``spec.podCIDRs``."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from podwire.emulator.net.addr import Prefix


class NodeRange(NamedTuple):
    """One IP family's ``--cluster-cidr`` and ``--node-cidr-mask-size``.

    ``reserved`` has pairs of a node's address and the subnet that is kept for that node.
    """

    cidr: Prefix
    length: int
    reserved: tuple[tuple[int, Prefix], ...] = ()
