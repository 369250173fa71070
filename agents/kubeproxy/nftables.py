"""kube-proxy in nftables mode: applies the changes that ``core/nftables_writer.py`` computes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.kubeproxy.core.nftables import new_table
from podwire.agents.kubeproxy.core.nftables_writer import NftablesWriter
from podwire.agents.kubeproxy.proxier import Proxier
from podwire.emulator.host.control.wants import Wants, restart_command
from podwire.emulator.net.faults import KUBE_PROXY

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.agents.kubeproxy.core.model import PortId
    from podwire.agents.kubeproxy.core.ruleset import NodePort
    from podwire.emulator.net.stack.netfilter.nftables.tables import Table


class NftablesProxier(Proxier):
    """Updates the table ``kube-proxy``."""

    # None if it is unknown what the table has.
    _writer: NftablesWriter | None = None
    _table: Table | None = None

    @property
    def node_ports(self) -> tuple[NodePort, ...]:
        """See ``Proxier``."""
        return self._writer.node_ports if self._writer is not None else ()

    def wants(self) -> Wants:
        """See ``Proxier``."""
        family = "ip6 " if self.version == 6 else ""
        names = () if self._table is None else (family + self._table.name,)
        return Wants(KUBE_PROXY, restart_command(KUBE_PROXY), nftables=names)

    def _forget(self) -> None:
        self._writer = None

    def _write(self, *, complete: bool) -> Generator[None, None, list[PortId]]:
        ruleset = self._netfilter.use_nftables()
        writer, self._writer = self._writer, None
        node, table = self._node, self._table
        is_intact = (
            table is not None
            and ruleset.tables.get(table.name) is table
            and not table.foreign_changes
        )
        if writer is None or table is None or not is_intact:
            # Packets see the new table when it is whole.
            table = new_table(node)
            writer = NftablesWriter(node, table)
            is_intact = False
            self._changed |= dict.fromkeys(self._wanted)
        changed = self._take_changed()
        # After an exception, the next attempt rewrites everything.
        for port in changed:
            for _ in writer.put(port, self._wanted.get(port)):
                ruleset.change(table, writer.take())
                yield
        ruleset.change(table, writer.take())
        if not is_intact:
            ruleset.add_table(table)
        self._table = table
        if node is self._node:  # it may have another zone by now
            self._writer = writer
        return changed
