"""A restart applies each edited field of gossip, as the nodes' packets and routes show.

tests/sim/networks/test_gossip_settings.py measures the exact effects.  In real time, a bound only
has to separate the new value from the old one.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import functools
import itertools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import pytest

import podwire
from podwire.agents.gossip.core.messages import Ack, Dead, IndirectPing, Nack, Ping, Suspect, User
from podwire.agents.gossip.core.packets import parse_packet
from tests.support.cluster.field_checks import DEADLINE_S, expect, manifest, pod_ip, sh, start_pods
from tests.support.cluster.restarted_clusters import Supervised, launched
from tests.support.networks import gossip_edits
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Sequence
    from pathlib import Path

    from tests.support.harness import Podwire

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.timeout(400),
    pytest.mark.parametrize("launch", ["up", "separate"]),
]
PORT: Final = 7946
# The IPv4 and UDP headers.
HEADERS: Final = 28
LINK_DOWN: Final = "no response on the direct link"
COPIES: Final = gossip_edits.FAST_PROTOCOL["retransmitMultiplier"]


@pytest.fixture
def cluster(
    launch: str, home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Supervised]:
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    with contextlib.closing(launched(launch, home, tmp_path / "etcd")) as cluster:
        yield cluster


def check_after_restart(
    cluster: Supervised,
    versions: Sequence[dict[str, Any]],
    check: Callable[[podwire.Cluster], Awaitable[None]],
) -> None:
    """Start the cluster with the first settings, and check it after a restart with the second."""
    earlier, later = (
        {"nodes": 4, "dns": False, "network": {"type": "gossip", **fields}} for fields in versions
    )
    cluster.start(earlier)
    cluster.stop()
    cluster.start(later)

    async def main() -> None:
        async with podwire.Cluster.attach(cluster.podwire.name) as attached:
            await expect(attached, "node-0", "serf members | grep -c alive", "4")
            await check(attached)

    podwire.run(main)


class Sent(NamedTuple):
    at: float
    target: str
    message: Any
    # True if its datagram was sent for a probe, and not for a round of gossip.
    is_piggybacked: bool


def sent(packets: Sequence[podwire.CapturedPacket], kind: type) -> list[Sent]:
    """Return the messages of one kind that the node has sent in datagrams."""
    found = []
    for packet in packets:
        if packet.outbound and (packet.protocol, packet.dst_port) == ("UDP", PORT):
            messages = [*parse_packet(packet.data[HEADERS:])]
            is_probe = isinstance(messages[0], Ping | IndirectPing | Ack | Nack)
            found += [
                Sent(packet.at, packet.dst, each, is_probe)
                for each in messages
                if isinstance(each, kind)
            ]
    return found


def gaps_s(messages: Sequence[Sent]) -> list[float]:
    return [later.at - earlier.at for earlier, later in itertools.pairwise(messages)]


async def check_dissemination(cluster: podwire.Cluster) -> None:
    async with cluster.capture("node-0") as packets:

        def count_exchanges() -> int:
            streams = (each for each in packets if (each.protocol, each.dst_port) == ("TCP", PORT))
            return len({each.src_port for each in streams if each.outbound})

        await sh(cluster, "node-0", "serf event deploy")
        await until(lambda: count_exchanges() >= 3, "pushPullInterval passes", every_s=0.1)
    copies = [each for each in sent(packets, User) if b"deploy" in each.message.payload]
    assert len(copies) == COPIES, "retransmitMultiplier"
    assert min(gaps_s([each for each in copies if not each.is_piggybacked])) < 0.03, "gossipFanout"
    assert copies[-1].at - copies[0].at < 5, "gossipInterval"


async def check_failure_detection(cluster: podwire.Cluster) -> None:
    async with cluster.capture("node-0") as packets, cluster.cut("node-0"):
        await expect(cluster, "node-0", "serf members | grep -c failed", "3")
        await sh(cluster, "node-0", "serf event farewell")
        await until(
            lambda: any(b"farewell" in each.message.payload for each in sent(packets, User)),
            "failed members receive gossip within gossipToDeadTime",
            every_s=0.1,
        )
    pings = sent(packets, Ping)
    assert not any(each.message.is_link_test for each in pings), "behavior"
    # With local health, each unanswered probe would extend the interval by its length.
    assert min(gaps_s(pings)[-3:]) < 0.9, "probeInterval and localHealth"
    requests = collections.Counter(each.message.seq for each in sent(packets, IndirectPing))
    assert {*requests.values()} == {1}, "probeTimeout and indirectProbes"

    suspicions = sent(packets, Suspect)
    copies = collections.Counter(each.message.node for each in suspicions)
    assert max(copies.values()) > COPIES, "buddySystem"
    victim = suspicions[0].message.node
    failed_at = next(each.at for each in sent(packets, Dead) if each.message.node == victim)
    # 2 s are expected.  Either earlier value would make it at least 12 s.
    assert failed_at - suspicions[0].at < 9, "suspicionMultiplier and dynamicSuspicion"


@pytest.mark.thorough("separate")
def test_the_fields_of_the_protocol_are_applied(cluster: Supervised) -> None:
    async def check(attached: podwire.Cluster) -> None:
        await check_dissemination(attached)
        await check_failure_detection(attached)

    check_after_restart(cluster, (gossip_edits.SLOW_PROTOCOL, gossip_edits.FAST_PROTOCOL), check)


async def check_routing(cli: Podwire, cluster: podwire.Cluster) -> None:
    await start_pods(cluster, "node-1", "node-0")
    web = await pod_ip(cluster, "web")

    async with cluster.impair("node-2", "node-3", delay="100ms", may_miss=True):
        await expect(cluster, "node-2", "ip route get 10.244.3.1", r"via \S+\.20[12] ")  # metric

    async with cluster.cut("node-0", "node-1"):
        await expect(cluster, "probe", f"ping -c 1 -W 1 {web}", " 1 received")
        # rerouteNodeTraffic
        assert " 0 received" in await sh(cluster, "node-0", "ping -c 1 -W 1 172.17.4.202")

    async def shows(problem: str) -> bool:
        return problem in (await asyncio.to_thread(cli.podwire, "status")).out

    async def is_up() -> bool:
        return not await shows(LINK_DOWN)

    async def is_flapping() -> bool:
        await until(is_up, "the link is up", DEADLINE_S)
        # A detour does not prove an outage: nodes take a shorter cut for loss, and avoid that too.
        async with cluster.cut("node-0", "node-1", may_miss=True):
            await until(lambda: shows(LINK_DOWN), "the link is down", DEADLINE_S)
        await until(is_up, "the link is up again", DEADLINE_S)
        return await shows("has failed repeatedly")

    await until(is_flapping, "the link is held down", DEADLINE_S)  # flapHoldDown

    spec = {"podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress"]}
    await cluster.apply(manifest("NetworkPolicy", "deny", "networking.k8s.io/v1", spec=spec))
    await expect(cluster, "probe", f"ping -c 1 -W 1 {web}", " 0 received")  # networkPolicies


# A node that waits for the CPU measures neither latency nor outages.
@pytest.mark.serial
@pytest.mark.thorough("separate")
def test_the_fields_of_the_routing_are_applied(cluster: Supervised) -> None:
    versions = (gossip_edits.EARLIER_ROUTING, gossip_edits.LATER_ROUTING)
    check_after_restart(cluster, versions, functools.partial(check_routing, cluster.podwire))
