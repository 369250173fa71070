"""The types of the table: a row, and a case, which has one value for each of a row's dimensions."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping
    from contextlib import AbstractAsyncContextManager

# The dimensions that determine a cluster; every row has them, possibly with fewer values.
# With the family "dual", the cluster has both families, and the traffic uses IPv6.
CLUSTER_DIMENSIONS: Final[Mapping[str, tuple[str, ...]]] = {
    "network": ("flannel", "calico", "gossip", "weave"),
    "family": ("ipv4", "dual", "ipv6"),
    "time": ("virtual", "real"),
}


class Setup(NamedTuple):
    """The values of the cluster's dimensions."""

    network: str
    family: str
    time: str

    @property
    def is_valid(self) -> bool:
        """False for IPv6 with Weave, which rejects it."""
        return self.network != "weave" or self.family == "ipv4"

    def __str__(self) -> str:
        return "-".join(self)


@dataclass(frozen=True, eq=False)
class Row:
    """One fault with some of its options, and how to measure its effect."""

    # Unique, and without spaces.
    name: str
    # A name in ``fault_kinds.KINDS``, or of a qdisc, and the options whose effect the row measures.
    kind: str
    options: tuple[str, ...]
    # Starts a cluster with its pods, and yields the first argument of ``measure``.  Cases with the
    # same function and ``Setup`` run in one cluster, one after the other.
    scene: Callable[[Setup], AbstractAsyncContextManager[Any]]
    # Returns the broken promises, and leaves the cluster healthy.
    measure: Callable[[Any, Case], Awaitable[list[str]]]
    # In addition to ``CLUSTER_DIMENSIONS``, or in place of some.  Rows that use the same name share
    # the work of covering its pairs.
    dimensions: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    # Whether a combination of values, by dimension, makes sense.
    allows: Callable[[Mapping[str, str]], bool] = lambda values: True


class Case(NamedTuple):
    """A row with a value for each dimension."""

    row: Row
    values: Mapping[str, str]

    @property
    def setup(self) -> Setup:
        return Setup(*(self.values[name] for name in Setup._fields))

    @property
    def labels(self) -> tuple[str, ...]:
        """The row and the values, as ``NAME=VALUE``."""
        return (f"row={self.row.name}", *(f"{name}={each}" for name, each in self.values.items()))

    def __str__(self) -> str:
        return " ".join(self.labels)
