"""BGP over the nodes' emulated network: cut links, firewalls and dead programs, in virtual time."""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING

from podwire.agents.bird.core.net import Afi, Net
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.daemon import BirdDaemon
from podwire.agents.bird.emulated_tcp import EmulatedTcp
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.sim.world import World, simulate
from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.bgp.bgp_speakers import bgp, speaker_config
from tests.support.net.plugged_kernels import Segment

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.underlay import Underlay

BLOCKS = ["192.168.1.0/26", "192.168.2.0/26"]
HOLD_S = 240
FIREWALL = (
    "*filter\n-A INPUT -p tcp --dport 179 -j DROP\n-A INPUT -p tcp --sport 179 -j DROP\nCOMMIT\n"
)


class Node:
    """A speaker on a dedicated kernel; node 1 listens and node 2 connects."""

    def __init__(
        self, world: World, segment: Segment, number: int, starts_after_s: float = 0.0
    ) -> None:
        self.ip = f"10.0.0.{number}"
        env = world.env(f"bird-{number}")
        kernel = self.kernel = Kernel(f"kube-{number}", clock=world.loop.time, rng=env.rng)
        kernel.root.link_add("eth0", "underlay")
        kernel.root.addr_add("eth0", parse_ip(self.ip), 24)
        kernel.root.link_set("eth0", up=True)
        self.eth0: Underlay = kernel.root.device("eth0")  # type: ignore[assignment]
        host = world.host(kernel.hostname, self.ip)
        segment.plug(host, kernel, parse_ip(self.ip))
        peer = bgp("peer", f"10.0.0.{3 - number}", passive=number == 1)
        config = speaker_config(self.ip, [peer], [BLOCKS[number - 1]])
        self.speaker = Speaker(config, random.Random(number), now=world.loop.time())
        tcp = EmulatedTcp(StackNetwork(kernel.root, world.loop), lambda _: True)
        daemon = BirdDaemon(self.speaker, env.log, listen=None, emulated=tcp)

        async def run() -> None:
            await asyncio.sleep(starts_after_s)
            await daemon.run()

        host.spawn(run(), name="bird")

    @property
    def nets(self) -> list[str]:
        table = self.speaker.tables[Afi.IPV4]
        return sorted(str(Net.from_key(Afi.IPV4, key)) for key in table.routes)

    def lose_all(self) -> None:
        """Cut the link in the direction from this node."""
        self.eth0.impairments = LinkImpairments(
            lambda _: (Impairment(100, "cut"),), random.Random(0)
        )

    def heal(self) -> None:
        self.eth0.impairments = None


async def meshed(world: World) -> tuple[Node, Node]:
    """Two nodes that know each other's routes."""
    segment = Segment(world)
    one, two = (Node(world, segment, number) for number in (1, 2))
    await world.until(lambda: one.nets == two.nets == BLOCKS, within_s=10)
    return one, two


def test_a_connection_waits_for_a_speaker_that_starts_late() -> None:
    async def main(world: World) -> None:
        segment = Segment(world)
        one, two = Node(world, segment, 1, starts_after_s=4.0), Node(world, segment, 2)
        await world.until(lambda: one.nets == two.nets == BLOCKS, within_s=4.5)

    simulate(main)


def test_a_link_fault_closes_the_session_after_the_hold_time() -> None:
    async def main(world: World) -> None:
        one, two = await meshed(world)
        began = world.loop.time()
        one.lose_all()
        await world.until(lambda: two.nets == BLOCKS[1:], within_s=HOLD_S + 1)
        assert world.loop.time() - began > HOLD_S * 2 / 3
        assert two.speaker.peers["peer"].last_error[1] == "Hold timer expired"
        await world.until(lambda: one.nets == BLOCKS[:1], within_s=HOLD_S + 1)
        one.heal()
        await world.until(lambda: one.nets == two.nets == BLOCKS, within_s=120)

    simulate(main)


def test_a_firewall_stops_bgp() -> None:
    async def main(world: World) -> None:
        one, two = await meshed(world)
        one.kernel.root.netfilter.restore(FIREWALL)
        await world.until(lambda: one.nets == BLOCKS[:1], within_s=HOLD_S + 1)
        await world.until(lambda: two.nets == BLOCKS[1:], within_s=HOLD_S + 1)

    simulate(main)


def test_a_crashed_peer_closes_the_session_immediately() -> None:
    async def main(world: World) -> None:
        one, two = await meshed(world)
        one.kernel.root.sockets.reset_connections()
        await world.until(lambda: two.nets == BLOCKS[1:], within_s=0.1)

    simulate(main)
