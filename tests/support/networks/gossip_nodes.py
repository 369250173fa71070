"""Gossip members that are set up as a cluster's nodes are: planned together, and routing."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import SERF_VERSIONS
from podwire.agents.gossip.core.serf.member import SerfMember
from podwire.agents.gossip.core.streams import MemberRecord, MemberState
from podwire.agents.gossip.core.tags import NodeTags
from podwire.emulator.net.addr import Prefix
from tests.support.networks.gossip_members import FIRST_IP, GossipWorld

if TYPE_CHECKING:
    from podwire.agents.gossip.core.settings import GossipSettings

# By then, members have synchronized and may be suspected.
START_S = 12.0


def _planned_record(number: int) -> MemberRecord:
    ip, subnet = FIRST_IP + number, Prefix.parse(f"10.244.{number}.0/24")
    meta = NodeTags(ip, (subnet,), vxlan_port=8472, carrier_port=8473).emit()
    return MemberRecord(f"node-{number}", ip, PORT, meta, 1, MemberState.ALIVE, SERF_VERSIONS)


class NodeWorld(GossipWorld):
    """A cluster of up to 32 nodes, after its start."""

    def __init__(self, count: int, settings: GossipSettings, *, seed: int = 0) -> None:
        self._records = [_planned_record(number) for number in range(count)]
        super().__init__(count, seed=seed, settings=settings)
        self.run(START_S)

    def _boot(self, number: int, meta: bytes = b"") -> SerfMember:
        own = self._records[number]
        return SerfMember(
            own.name,
            own.ip,
            rng=random.Random(self._rng.random()),
            now=self.now,
            meta=meta or own.meta,
            seeds=[(record.ip, PORT) for record in self._records],
            settings=self._settings,
            expected=[record for record in self._records if record is not own],
            routes=True,
        )
