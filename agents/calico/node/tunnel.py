"""The node's tunnel addresses: one for each kind of tunnel that the IP pools use.

Source: projectcalico/calico node/pkg/allocateip/allocateip.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.calico.ipam.affinity import RETRIES
from podwire.agents.calico.ipam.assign import AssignRequest
from podwire.agents.calico.ipam.core.errors import IpamError
from podwire.agents.calico.ipam.core.pools import read_pools
from podwire.agents.calico.resources.errors import (
    DatastoreError,
    DoesNotExistError,
    UpdateConflictError,
)
from podwire.agents.calico.resources.kinds import labels_of, resource_key, resource_prefix
from podwire.agents.calico.resources.net import ip_or_none
from podwire.agents.calico.store.mirror import Mirror
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.etcd.client import EtcdError

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable

    from podwire.agents.calico.ipam.core.pools import Pool
    from podwire.agents.calico.ipam.ipam import Ipam
    from podwire.agents.calico.resource_client import ResourceClient
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.store.datastore import Datastore

# Reconcile at least this often, in case a change was missed (defaultResyncInterval).
RESYNC_S: Final = 300.0
# Between attempts after an error; the real calico-node exits and is restarted.
RETRY_S: Final = 1.0


class Kind(NamedTuple):
    """One kind of tunnel; ``path`` leads to its address in a Node's spec."""

    attribute: str
    handle_prefix: str
    path: tuple[str, ...]
    version: int = 4

    def handle(self, node: str) -> str:
        """The IPAM handle of a node's address."""
        return f"{self.handle_prefix}{node}"

    def wants(self, pool: Pool) -> bool:
        """True if a pool's traffic goes through such a tunnel."""
        mode = pool.ipip_mode if self.attribute == IPIP.attribute else pool.vxlan_mode
        return mode in ("Always", "CrossSubnet")


IPIP: Final = Kind("ipipTunnelAddress", "ipip-tunnel-addr-", ("bgp", "ipv4IPIPTunnelAddr"))
VXLAN: Final = Kind("vxlanTunnelAddress", "vxlan-tunnel-addr-", ("ipv4VXLANTunnelAddr",))
VXLAN6: Final = Kind("vxlanV6TunnelAddress", "vxlan-v6-tunnel-addr-", ("ipv6VXLANTunnelAddr",), 6)
KINDS: Final = (IPIP, VXLAN, VXLAN6)


def needed_pools(kind: Kind, pools: tuple[Pool, ...], node: Resource) -> tuple[Prefix, ...]:
    """The pools to assign an address from; empty if the node needs no such address."""
    labels = labels_of(node)
    return tuple(
        pool.cidr
        for pool in pools
        if kind.wants(pool)
        and pool.cidr.version == kind.version
        and not pool.disabled
        and "Tunnel" in pool.uses
        and pool.selects_node(labels)
    )


def address_of(kind: Kind, node: Resource) -> str:
    """The tunnel address in a Node's spec, "" for none."""
    value: Any = node.get("spec") or {}
    for name in kind.path:
        value = (value or {}).get(name)
    return str(value or "")


def with_address(kind: Kind, node: Resource, address: str) -> Resource:
    """A copy of the Node with another tunnel address, or without one if ""."""
    changed = copy.deepcopy(node)
    spec = changed.setdefault("spec", {})
    for name in kind.path[:-1]:
        spec = spec.setdefault(name, {})
    if address:
        spec[kind.path[-1]] = address
    else:
        spec.pop(kind.path[-1], None)
    return changed


class TunnelAddresses:
    """Keeps a node's tunnel addresses; ``on_change`` gets each new address, "" for none."""

    def __init__(
        self,
        node: str,
        datastore: Datastore,
        ipam: Ipam,
        resources: ResourceClient,
        log: logging.Logger,
        on_change: Callable[[Kind, str], None] | None = None,
        families: tuple[int, ...] = (4,),
    ) -> None:
        self._kinds = [kind for kind in KINDS if kind.version in families]
        self._node = node
        self._datastore = datastore
        self._ipam = ipam
        self._resources = resources
        self._log = log
        self._on_change = on_change
        self._reported: dict[Kind, str] = {}
        # The Node's version and the pools after the last complete reconciliation.
        self._reconciled: tuple[int, tuple[Pool, ...]] | None = None
        self._had_conflict = False

    async def reconcile(self) -> None:
        """Assign or release addresses once, as needed; raises DatastoreError, EtcdError."""
        self._reconciled, self._had_conflict = None, False
        node, pools = await self._resources.get("Node", self._node), await self._ipam.pools()
        for kind in self._kinds:
            address = await self._wanted_address(kind, node, pools)
            node = await self._update_node(kind, node, address)
            if self._on_change is not None and self._reported.get(kind, "") != address:
                self._on_change(kind, address)
            self._reported[kind] = address
        if not self._had_conflict:
            self._reconciled = int(node["metadata"]["resourceVersion"]), pools

    def _is_reconciled(self, mirror: Mirror) -> bool:
        """True if the mirror has the Node and the pools of the last reconciliation."""
        pool_prefix, node_key = self.prefixes
        node = mirror.items.get(node_key)
        pools = read_pools(
            mirror.items[k] for k in sorted(mirror.items) if k.startswith(pool_prefix)
        )
        return node is not None and self._reconciled == (node.revision, pools)

    @property
    def prefixes(self) -> tuple[str, ...]:
        """The keys that the addresses depend on, for a shared mirror."""
        return resource_prefix("IPPool"), resource_key("Node", self._node)

    async def run(self, mirror: Mirror | None = None) -> None:
        """Reconcile at every change of pools or the Node, until cancelled.

        ``mirror`` is a shared one that covers ``prefixes`` and that the caller runs.
        """
        changed = asyncio.Event()
        last_error = ""
        async with asyncio.TaskGroup() as group:
            if mirror is None:
                mirror = Mirror(self._datastore, self.prefixes, None, self._log)
                group.create_task(mirror.run(), name="calico.tunnel.mirror")
            mirror.subscribe(self.prefixes, lambda _: changed.set())
            while True:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(RESYNC_S):
                        await changed.wait()
                        while self._is_reconciled(mirror):
                            changed.clear()
                            await changed.wait()
                changed.clear()
                try:
                    await self.reconcile()
                except (DatastoreError, EtcdError, UsageError) as error:
                    # Log it once: a deleted Node comes back only when calico-node starts again.
                    if str(error) != last_error:
                        last_error = str(error)
                        self._log.warning("tunnel address of %s: %s", self._node, last_error)
                    await asyncio.sleep(RETRY_S)
                    changed.set()
                else:
                    last_error = ""

    async def _wanted_address(self, kind: Kind, node: Resource, pools: tuple[Pool, ...]) -> str:
        cidrs = needed_pools(kind, pools, node)
        address = address_of(kind, node)
        if not cidrs:
            return await self._release(kind)
        if await self._is_ours(kind, address, cidrs):
            return address
        return await self._assign(kind, cidrs)

    async def _update_node(self, kind: Kind, node: Resource, address: str) -> Resource:
        """Write an address into the Node; retries if others write it at the same time."""
        for _ in range(RETRIES):
            if address_of(kind, node) == address:
                return node
            try:
                return await self._resources.update(with_address(kind, node, address))
            except UpdateConflictError:
                node = await self._resources.get("Node", self._node)
                # The other writer may have changed what the addresses depend on.
                self._had_conflict = True
        raise UpdateConflictError(f"Node({self._node})")

    async def _is_ours(self, kind: Kind, address: str, cidrs: tuple[Prefix, ...]) -> bool:
        """True if IPAM has assigned the address to this node, from one of the usable pools."""
        ip = ip_or_none(address)
        if ip is None or not any(ip in cidr for cidr in cidrs):
            return False
        try:
            holder = await self._ipam.assignment(ip)
        except DoesNotExistError:
            return False
        known = holder.secondary or {}
        return known.get("type") == kind.attribute and known.get("node") == self._node

    async def _assign(self, kind: Kind, cidrs: tuple[Prefix, ...]) -> str:
        """Assign a new address; release those the handle had before."""
        await self._release(kind)
        handle = kind.handle(self._node)
        got = await self._ipam.auto_assign(
            AssignRequest(
                self._node,
                handle=handle,
                secondary={"node": self._node, "type": kind.attribute},
                pools=cidrs,
                use="Tunnel",
                version=kind.version,
            )
        )
        shortfall = got.shortfall()
        if shortfall is not None:
            raise IpamError(f"Unable to autoassign an address for {kind.attribute}: {shortfall}")
        return format_ip(got.ips[0])

    async def _release(self, kind: Kind) -> str:
        """Release the addresses of the handle; returns "", no address."""
        with contextlib.suppress(DoesNotExistError):
            await self._ipam.release_by_handle(kind.handle(self._node))
        return ""
