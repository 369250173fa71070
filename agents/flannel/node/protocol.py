"""Describes the leases that flanneld knows, for the map's Protocol view."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.flannel.core.backend import desired_state
from podwire.agents.pod_network.protocol import Belief
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.agents.flannel.node.family import Knowledge
    from podwire.agents.pod_network.protocol import ProtocolReport


class LeaseWatcher:
    """Supplies a report's beliefs.  ``knowledge`` is empty until flanneld has its own lease."""

    def __init__(
        self,
        report: ProtocolReport,
        knowledge: Callable[[], Sequence[Knowledge]],
        name_of: Callable[[int], str],
    ) -> None:
        self._report = report
        self._knowledge = knowledge
        self._name_of = name_of
        # The addresses in the leases at the last call.  Their names can become known later.
        self._holders: set[int] = set()

    def beliefs(self, source: str) -> Iterator[tuple[str, Belief]]:
        """Yield the holders of leases, and those whose leases have ended since the last call."""
        families = self._knowledge()
        if not families:
            return
        holders = {lease.attrs.public_ip for lease in families[0].others}
        ended, self._holders = self._holders - holders, holders
        for peer in map(self._peer_at, sorted(ended)):
            yield peer, Belief(tone="bad", text=f"{self._report.node} drops the lease of {peer}")
        yield from self._leases(families[0])

    def _peer_at(self, ip: int) -> str:
        return self._name_of(ip) or format_ip(ip)

    def _leases(self, known: Knowledge) -> Iterator[tuple[str, Belief]]:
        leases = {}
        for lease in known.others:
            peer = self._peer_at(lease.attrs.public_ip)
            if peer not in self._report.ignored:
                leases[peer] = lease
        config = known.network
        wanted, _ = desired_state(
            config.backend, known.iface, known.lease.subnet, [*leases.values()], config.network
        )
        for peer, lease in leases.items():
            state = f"holds {lease.subnet}"
            text = f"{self._report.node} reads in etcd that {peer} {state}"
            via = peer if lease.subnet in wanted.routes else ""
            yield peer, Belief(state, "good", text, via=via)
