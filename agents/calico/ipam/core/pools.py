"""Selects the pools for a request: by use, node and namespace selectors, reservations (pure).

Source: projectcalico/calico libcalico-go/lib/ipam/{ipam,pools}.go determinePools.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.calico.resources.errors import DatastoreError
from podwire.agents.calico.resources.kinds import name_of, spec_of
from podwire.agents.calico.resources.net import cidr_or_none, read_cidr
from podwire.agents.calico.resources.selector import parse_selector
from podwire.agents.calico.resources.validation.pool import default_pool_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.values import value_class

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.agents.calico.store.datastore import KVPair
    from podwire.emulator.net.addr import Addr, Prefix


class Pool(NamedTuple):
    """The fields of an IPPool that IPAM uses."""

    name: str
    cidr: Prefix
    block_size: int
    disabled: bool
    node_selector: str
    namespace_selector: str
    uses: tuple[str, ...]
    automatic: bool
    ipip_mode: str
    vxlan_mode: str

    def selects_node(self, labels: Mapping[str, str]) -> bool:
        """True if the pool's nodeSelector matches a node's labels."""
        return parse_selector(self.node_selector).matches(labels)

    def selects_namespace(self, labels: Mapping[str, str] | None) -> bool:
        """True if the namespaceSelector matches; without a namespace, only if there is none."""
        if not self.namespace_selector:
            return True
        return labels is not None and parse_selector(self.namespace_selector).matches(labels)


def read_pools(found: Iterable[KVPair]) -> tuple[Pool, ...]:
    """Parse stored IPPools, in their order; invalid ones are left out."""
    pools: list[Pool] = []
    for kvp in found:
        if not isinstance(kvp.value, dict) or not isinstance(kvp.value.get("metadata"), dict):
            continue
        spec = dict(spec_of(kvp.value))
        default_pool_spec(spec)
        try:
            cidr = read_cidr(spec["cidr"])
            parse_selector(spec["nodeSelector"])
            parse_selector(spec.get("namespaceSelector") or "")
        except UsageError, KeyError:
            continue
        pools.append(
            Pool(
                name_of(kvp.value),
                cidr,
                spec["blockSize"],
                bool(spec.get("disabled")),
                spec["nodeSelector"],
                spec.get("namespaceSelector") or "",
                tuple(spec["allowedUses"]),
                spec["assignmentMode"] == "Automatic",
                spec["ipipMode"],
                spec["vxlanMode"],
            )
        )
    return tuple(pools)


def pool_of(pools: Iterable[Pool], ip: Addr) -> Pool | None:
    """The pool an address belongs to."""
    return next((pool for pool in pools if ip in pool.cidr), None)


def pool_of_block(pools: Iterable[Pool], block: Prefix) -> Pool | None:
    """The pool a block belongs to."""
    return next((pool for pool in pools if pool.cidr.covers(block)), None)


class NoPoolError(DatastoreError):
    """No pool can be used for the request."""


def choose_pools(
    pools: Sequence[Pool],
    *,
    version: int,
    requested: Sequence[Prefix],
    host: str,
    node_labels: Mapping[str, str],
    namespace_labels: Mapping[str, str] | None,
) -> tuple[Pool, ...]:
    """The pools that select the host and namespace of a request, for any use.

    The selectors of explicitly requested pools are ignored.  Raises NoPoolError.
    """
    enabled = [pool for pool in pools if pool.cidr.version == version and not pool.disabled]
    if not enabled:
        raise NoPoolError("cannot find a qualified ippool")
    if requested:
        by_cidr = {pool.cidr: pool for pool in enabled}
        for cidr in requested:
            if cidr not in by_cidr:
                raise NoPoolError(f"the given pool ({cidr}) does not exist, or is not enabled")
        return tuple(by_cidr[cidr] for cidr in requested)
    chosen = tuple(
        pool
        for pool in enabled
        if pool.automatic
        and pool.selects_node(node_labels)
        and pool.selects_namespace(namespace_labels)
    )
    if not chosen:
        raise NoPoolError(f"no configured Calico pools for node {host}")
    return chosen


def allowed_for(pools: Sequence[Pool], use: str) -> tuple[Pool, ...]:
    """The pools that allow a use (Workload, Tunnel, LoadBalancer); raises NoPoolError."""
    allowed = tuple(pool for pool in pools if use in pool.uses)
    if not allowed:
        raise NoPoolError(
            f"cannot find a qualified ippool, no pools match the required use ({use})"
        )
    return allowed


class Reservations:
    """The networks of all IPReservations, from which nothing is assigned automatically."""

    __slots__ = ("_cidrs",)

    def __init__(self, cidrs: Iterable[Prefix] = ()) -> None:
        self._cidrs = tuple(cidrs)

    @classmethod
    def read(cls, found: Iterable[KVPair]) -> Reservations:
        """Parse stored IPReservations; invalid networks are left out."""
        cidrs: list[Prefix] = []
        for kvp in found:
            spec = spec_of(kvp.value) if isinstance(kvp.value, dict) else {}
            cidrs.extend(filter(None, map(cidr_or_none, spec.get("reservedCIDRs") or ())))
        return cls(cidrs)

    def __iter__(self) -> Iterator[Prefix]:
        return iter(self._cidrs)

    def contains(self, ip: Addr) -> bool:
        """True for a reserved address."""
        return any(ip in cidr for cidr in self._cidrs)

    def covers(self, block: Prefix) -> bool:
        """True if one reserved network contains the whole block."""
        return any(cidr.covers(block) for cidr in self._cidrs)

    def overlaps(self, block: Prefix) -> bool:
        """True if any address of a block is reserved."""
        return any(cidr.overlaps(block) for cidr in self._cidrs)


@value_class
class BlockUtilization:
    """The numbers of all addresses and of free addresses in a block."""

    cidr: Prefix
    capacity: int
    available: int


@value_class
class PoolUtilization:
    """A pool and its blocks; the last of all is named "orphaned allocation blocks"."""

    name: str
    cidr: Prefix
    blocks: tuple[BlockUtilization, ...]
