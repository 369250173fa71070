"""Where nftables chains run; namespaces without nftables import nothing else of the package."""

from __future__ import annotations

import enum


class Stage(enum.Enum):
    """The place of a base chain at its hook."""

    BEFORE_NAT = enum.auto()
    NAT = enum.auto()
    AFTER_NAT = enum.auto()
