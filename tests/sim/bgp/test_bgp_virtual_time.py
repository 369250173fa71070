"""The whole daemon, including I/O, on simulated machines: crashes, partitions, an idle day."""

from __future__ import annotations

import asyncio
import functools
import random
from typing import TYPE_CHECKING

import pytest

from podwire.agents.bird.core.net import Afi, Net
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.daemon import BirdDaemon
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.sim.world import World, simulate
from tests.support.bgp.bgp_speakers import bgp, calico_bgp, speaker_config

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.bird.core.config import BgpConfig
    from podwire.emulator.net.sim.host import SimHost


class Node:
    """A machine with a speaker."""

    def __init__(
        self, world: World, number: int, make: Callable[..., BgpConfig], count: int
    ) -> None:
        self.ip = f"10.0.0.{number}"
        self.host: SimHost = world.host(f"kube-{number}", self.ip)
        self._world = world
        self._lives = 0
        peers = [
            make(f"Mesh_{other}", f"10.0.0.{other}")
            for other in range(1, count + 1)
            if other != number
        ]
        self._config = speaker_config(self.ip, peers, [f"192.168.{number}.0/26"], listen_port=1790)
        self.start()

    def start(self) -> None:
        self._lives += 1
        loop = self._world.loop
        env = self._world.env(f"bird-{self.ip}", self._lives)
        self.speaker = Speaker(
            self._config, random.Random(f"{self.ip}/{self._lives}"), now=loop.time()
        )
        self.daemon = BirdDaemon(
            self.speaker,
            env.log,
            listen=(self.ip, 1790),
            resolve=lambda ip: (format_ip(ip), 1790),
            name_of=parse_ip,
        )
        self.task = self.host.spawn(self.daemon.run(), name="bird")

    @property
    def nets(self) -> list[str]:
        table = self.speaker.tables[Afi.IPV4]
        return sorted(str(Net.from_key(Afi.IPV4, key)) for key in table.routes)


BLOCKS = [f"192.168.{i}.0/26" for i in (1, 2, 3)]


def test_a_crashed_node_is_remembered_and_a_stopped_one_is_not() -> None:
    async def main(world: World) -> None:
        nodes = [Node(world, number, calico_bgp, 3) for number in (1, 2, 3)]
        await world.until(lambda: all(n.nets == BLOCKS for n in nodes), within_s=10)
        await nodes[2].host.crash()
        nodes[2].start()
        await world.until(lambda: nodes[2].nets == BLOCKS, within_s=10)
        assert nodes[0].nets == BLOCKS
        await nodes[2].host.stop()
        await world.until(lambda: nodes[0].nets == BLOCKS[:2], within_s=2)
        nodes[2].start()
        await world.until(lambda: all(n.nets == BLOCKS for n in nodes), within_s=60)

    simulate(main)


def test_a_power_cut_is_noticed_by_the_hold_timer() -> None:
    async def main(world: World) -> None:
        nodes = [Node(world, number, bgp, 3) for number in (1, 2, 3)]
        await world.until(lambda: all(n.nets == BLOCKS for n in nodes), within_s=10)
        await nodes[2].host.crash()
        await world.until(lambda: nodes[0].nets == BLOCKS[:2], within_s=245)
        assert nodes[0].speaker.peers["Mesh_3"].last_error[1] in (
            "Hold timer expired",
            "Connection timed out",
        )

    simulate(main)


@pytest.mark.slow
def test_a_silent_peer_is_dropped_after_the_hold_time() -> None:
    async def main(world: World) -> None:
        nodes = [Node(world, number, bgp, 3) for number in (1, 2, 3)]
        await world.until(lambda: all(n.nets == BLOCKS for n in nodes), within_s=10)
        began = world.loop.time()
        nodes[0].daemon.set_silent({"10.0.0.3"})
        await world.until(lambda: nodes[0].nets == BLOCKS[:2], within_s=245)
        assert world.loop.time() - began > 160
        # If the peer is heard again in time, the session stays.
        await world.until(lambda: all(n.nets == BLOCKS for n in nodes), within_s=300)
        session = nodes[0].speaker.peers["Mesh_2"].session
        nodes[0].daemon.set_silent({"10.0.0.2"})
        until = world.loop.time() + 100
        await world.until(lambda: world.loop.time() > until, within_s=200)
        nodes[0].daemon.set_silent(())
        until += 400
        await world.until(lambda: world.loop.time() > until, within_s=500)
        assert nodes[0].speaker.peers["Mesh_2"].session is session

    simulate(main)


def test_a_bug_in_the_core_stops_the_daemon_with_its_exception() -> None:
    async def main(world: World) -> None:
        nodes = [Node(world, number, calico_bgp, 2) for number in (1, 2)]
        await world.until(lambda: all(len(n.nets) == 2 for n in nodes), within_s=10)
        daemon = nodes[0].daemon

        def broken() -> None:
            raise AssertionError("a bug")

        daemon.do(broken)
        with pytest.raises(AssertionError, match="a bug"):
            await nodes[0].task

    simulate(main)


@pytest.mark.slow
def test_a_day_of_keepalives_changes_nothing() -> None:
    async def main(world: World) -> int:
        nodes = [Node(world, number, calico_bgp, 2) for number in (1, 2)]
        await world.until(lambda: all(len(n.nets) == 2 for n in nodes), within_s=10)
        session = nodes[0].speaker.peers["Mesh_2"].session
        await world.until(lambda: world.loop.time() > 86400, within_s=90000)
        assert nodes[0].speaker.peers["Mesh_2"].session is session
        return len(nodes[0].nets)

    assert simulate(main) == 2


@pytest.mark.parametrize(
    ("one", "other", "peers"),
    [
        ({"password": "a"}, {"password": "a"}, True),
        ({"password": "a"}, {"password": "b"}, False),
        ({"password": "a"}, {}, False),
        ({"ttl_security": True}, {"ttl_security": True}, True),
        ({"ttl_security": True}, {}, False),
    ],
)
def test_a_session_needs_the_same_protection_at_both_ends(
    one: dict[str, object], other: dict[str, object], peers: bool
) -> None:
    async def main(world: World) -> None:
        nodes = [
            Node(world, number, functools.partial(bgp, **settings), 2)
            for number, settings in enumerate((one, other), 1)
        ]
        await asyncio.sleep(300)
        assert [len(node.nets) for node in nodes] == [2 if peers else 1] * 2

    simulate(main)
