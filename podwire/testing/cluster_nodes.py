"""The methods of ``podwire.Cluster`` that add and remove nodes."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.user_warnings import deferred_warnings
from podwire.testing.blocks import check_switches, check_text, python_remedies
from podwire.testing.cluster_lifecycle import ClusterLifecycle

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus


class ClusterNodes(ClusterLifecycle):
    """The counterpart of ``podwire nodes``."""

    async def add_node(
        self,
        name: str = "",
        *,
        ip: str = "",
        rack: str = "",
        machine: str | None = None,
        overcommit: bool = False,
    ) -> str:
        """Add a node, as ``podwire nodes add`` does, and return its name when it is ready.

        By default, it gets the next free name, a free address, and the rack or zone with the fewest
        nodes.  ``ip`` may have one address for each IP family, separated by a comma.  ``machine``
        selects the machine that runs the node, in an attached cluster with ``--listen``.  While
        etcd or the control plane has failed, the node is only started, and joins later.

        With ``overcommit=True``, flannel's range need not have a subnet for every node.  If none is
        free, the call returns when flanneld has failed with "out of subnets".  The node is NotReady
        until a lease expires or is deleted.  Other networks and clusters with ``--listen`` reject
        this option.

        Raises ``UsageError`` for an invalid or taken name or address, too small a pod range, and
        separately started components.  Raises ``PodwireError`` if the node is not ready within 60
        seconds; it then remains in the cluster.
        """
        from podwire.cluster.client.scaling import add_nodes, normalize_addresses

        for option, value in {"name": name, "ip": ip, "rack": rack}.items():
            check_text(f"add_node: {option}", value, "omit it to use the default")
        check_switches(overcommit=overcommit)
        ip = normalize_addresses(ip)
        async with self._changing_nodes() as status:
            operator = self._machines.operator()
            (name,) = await add_nodes(
                operator, status, [name], ip=ip, rack=rack, machine=machine, overcommit=overcommit
            )
            self._journal.add(f"{name} was added")
        return name

    async def remove_node(self, name: str, *, force: bool = False) -> None:
        """Evict a node's pods and remove the node, as ``podwire nodes remove`` does.

        With ``force=True``, the pods stop with the node, without an eviction.  The node's pod
        addresses are released, and its files are deleted, except those of persistent volumes, which
        cause a ``PodwireWarning``.

        The node's ``crash``, ``poweroff``, ``hang`` and ``slow`` are removed with it.  Faults of
        its links and programs last until their blocks exit.  ``chaos()`` keeps its initial targets,
        and skips removed nodes.

        Raises ``UsageError`` for an unknown name, the last node, and separately started components.
        Raises ``PodwireError`` while etcd or the control plane has failed.  Without ``force``, it
        also does if the node hangs or is cut off, or if the eviction takes over 120 seconds.
        """
        from podwire.cluster.client.scaling import remove_nodes

        check_text("remove_node", name, "pass the name of a node")
        check_switches(force=force)
        await self._machines.counted_faults.save()
        async with self._changing_nodes() as status:
            if (found := self._machines.find(name)) is not None:
                name = found["name"]
                self._removed_nodes |= {name, self._machines.node_name(name)}
            await remove_nodes(self._machines.operator(), status, [name], force=force)
            self._journal.add(f"{name} was removed")

    @contextlib.asynccontextmanager
    async def _changing_nodes(self) -> AsyncGenerator[ClusterStatus]:
        """Provide the current status, and update ``nodes`` afterwards, even after a failure."""
        try:
            with deferred_warnings(), python_remedies():
                yield await self._machines.status()
        finally:
            with contextlib.suppress(PodwireError, OSError):
                await self._machines.status()
