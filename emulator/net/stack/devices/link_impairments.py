"""The wire of a NIC: packets to or from some machines get lost on it, come late or changed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.devices.impairment import ImpairedLink
from podwire.emulator.net.stack.packet import Drop, DropReason
from podwire.emulator.net.wire import marked_frame

if TYPE_CHECKING:
    import random
    from collections.abc import Collection, Mapping

    from podwire.emulator.net.faults import Impairment
    from podwire.emulator.net.stack.devices.underlay import Egress


class LinkImpairments:
    """Treats packets by the address of the machine at the other end."""

    def __init__(
        self,
        links: Mapping[int, Impairment | None],
        elsewhere: Impairment | None,
        rng: random.Random,
        *,
        gateway: Collection[int] = (),
        incoming: bool = False,
        answers: Mapping[int, Impairment | None] | None = None,
    ) -> None:
        """``links`` has all machines by address; ``elsewhere`` is for packets of no machine.

        ``answers`` has the links back, which ARP's replies take.
        Packets to a neighbour with an address of ``gateway`` are for the machine in their header.
        ``incoming``: the wire brings packets, and their header says from where.
        """
        # The links to the machines of one impairment are one: they share its rate.
        made = {each: ImpairedLink(each, rng) for each in {*links.values(), elsewhere} if each}
        self._links = {ip: each and made[each] for ip, each in links.items()}
        self._elsewhere = elsewhere and made[elsewhere]
        self._gateway = frozenset(gateway)
        self._incoming = incoming
        # What ARP passes on its way to a machine, and back.
        self._ways = (links, answers or {})
        self._way_elsewhere = elsewhere

    def _on_arps_way(self, ip: int) -> list[Impairment]:
        found = [way.get(ip, self._way_elsewhere) for way in self._ways]
        # ARP has no ports.
        return [each for each in found if each is not None and not each.port]

    def broken(self, ip: int) -> str:
        """Why a neighbour cannot answer ARP, or ""."""
        return next((each.reason for each in self._on_arps_way(ip) if each.loss == 100), "")

    def carry(self, item: Egress, now: float) -> list[tuple[float, Egress]] | Drop:
        """When the datagrams of a batch arrive, or a Drop if none does."""
        link = self._links.get(self._machine(item), self._elsewhere)
        if link is None:
            return [(now, item)]
        payload, size = item.payload, item.segment_size or len(item.payload)
        # All datagrams of a batch but the last have the same size.
        batches: list[tuple[float, list[bytes]]] = []
        for begin in range(0, len(payload), size):
            for at, data in link.carry(payload[begin : begin + size], now):
                if batches and batches[-1][0] == at and len(batches[-1][1][-1]) == size:
                    batches[-1][1].append(data)
                else:
                    batches.append((at, [data]))
        if not batches:
            return Drop(DropReason.LINK_BROKEN, link.impairment.reason)
        return [(at, item._replace(payload=b"".join(batch))) for at, batch in batches]

    def _machine(self, item: Egress) -> int:
        if not self._incoming and item.dst_ip not in self._gateway:
            return item.dst_ip
        source, destination = marked_frame.endpoints(item.payload)
        return source if self._incoming else destination
