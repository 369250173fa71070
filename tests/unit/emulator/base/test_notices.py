"""The event log of a component: each event once, many of a kind summarized."""

from __future__ import annotations

import asyncio
import logging
import random
from typing import TYPE_CHECKING

import pytest

from podwire.agents.bird.session_notices import SessionNotices
from podwire.agents.kubelet.pod_notices import PodNotices
from podwire.agents.node.route_notices import RouteNotices
from podwire.emulator.base.notices import MAX_LINES_PER_S, Notices, format_time
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.net.sim.world import World, simulate
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.kernel import Kernel
from podwire.etcd.client import EtcdClient, EtcdError
from tests.support.bgp import bgp_speakers
from tests.support.bgp.bgp_speakers import bgp, speaker_config

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

LOG = logging.getLogger("podwire.test")


@pytest.fixture
def lines(caplog: pytest.LogCaptureFixture) -> Callable[[], list[str]]:
    """What was logged since the last call."""
    caplog.set_level(logging.INFO)

    def new() -> list[str]:
        found = [record.getMessage() for record in caplog.records]
        caplog.clear()
        return found

    return new


def test_many_events_of_a_kind_are_summarized(lines: Callable[[], list[str]]) -> None:
    async def main(world: World) -> None:
        notices = Notices()
        for number in range(100):
            notices.log_event(LOG, "route added", number)
        notices.log_event(LOG, "pod started", "web")
        first = [f"route added: {number}" for number in range(MAX_LINES_PER_S)]
        assert lines() == [*first, "pod started: web"]
        await asyncio.sleep(1.1)
        assert lines() == ["route added: 95 more, most recent: 99"]
        notices.log_event(LOG, "route added", "later")
        await asyncio.sleep(10)
        assert lines() == ["route added: later"]

    simulate(main)


def test_the_loss_of_a_server_is_logged_once_per_component(lines: Callable[[], list[str]]) -> None:
    async def main(world: World) -> None:
        env = RoleEnv(world.clock, random.Random(1), LOG)
        first, second = env.child("a").server("etcd"), env.child("b").server("etcd")
        first.answered()
        for client in (first, second, first):
            client.unreachable("Connection refused")
        assert lines() == ["etcd is not responding, retrying: Connection refused"]
        await asyncio.sleep(185)
        second.answered()
        first.answered()
        assert lines() == ["etcd is responding again after 3 min 5 s"]

    simulate(main)


async def test_an_etcd_client_reports_an_unreachable_server(lines: Callable[[], list[str]]) -> None:
    notices = Notices().server(LOG, "etcd")
    # Port 9 of a loopback address that only this test uses, without a listener.
    async with EtcdClient(["127.44.9.9:9"], timeout_s=0.3, notices=notices) as client:
        with pytest.raises(EtcdError, match="no response within"):
            await client.get(b"a")
    assert lines() == ["etcd is not responding, retrying: 127.44.9.9:9: Connection refused"]


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0.44, "0.4 s"),
        (59.2, "59 s"),
        (59.7, "1 min 0 s"),
        (185, "3 min 5 s"),
        (7800, "2 h 10 min"),
    ],
)
def test_durations_are_readable(seconds: float, text: str) -> None:
    assert format_time(seconds) == text


def on_a_node(
    scenario: Callable[[Kernel, RoleEnv], Coroutine[object, object, None]],
) -> None:
    async def main(world: World) -> None:
        kernel = Kernel("node-0", clock=world.loop.time, rng=random.Random(1))
        kernel.root.link_add("eth0", "dummy")
        kernel.root.link_set("eth0", up=True)
        kernel.root.addr_add("eth0", parse_ip("10.0.0.1"), 24)
        await scenario(kernel, RoleEnv(world.clock, random.Random(1), LOG))

    simulate(main)


def test_only_lasting_changes_of_routes_are_logged(
    lines: Callable[[], list[str]],
) -> None:
    async def scenario(kernel: Kernel, env: RoleEnv) -> None:
        root = kernel.root
        RouteNotices([root.main], env)
        there = Prefix.parse("10.2.1.0/24")
        one = Route(there, gateway=parse_ip("10.0.0.2"))
        root.route_replace(one)
        root.route_replace(Route(Prefix.parse("10.2.9.9/32"), dev="eth0"))
        root.route_replace(Route(Prefix.parse("10.2.2.0/24"), type=RouteType.BLACKHOLE))
        await asyncio.sleep(1)
        assert lines() == [
            "route added: 10.2.1.0/24 via 10.0.0.2 dev eth0",
            "route added: blackhole 10.2.2.0/24",
        ]
        root.route_del(one)
        root.route_replace(one)
        await asyncio.sleep(1)
        assert lines() == []
        root.route_replace(Route(there, gateway=parse_ip("10.0.0.3")))
        await asyncio.sleep(1)
        assert lines() == ["route changed: 10.2.1.0/24 via 10.0.0.3 dev eth0"]
        root.link_set("eth0", up=False)
        await asyncio.sleep(1)
        assert lines() == ["route removed: 10.2.1.0/24 via 10.0.0.3 dev eth0"]

    on_a_node(scenario)


def test_both_sides_log_why_a_bgp_session_went_down() -> None:
    a, b = "10.0.0.1", "10.0.0.2"
    world = bgp_speakers.SpeakerNetwork()
    world.add(speaker_config(a, [bgp("to_b", b)]))
    world.add(speaker_config(b, [bgp("to_a", a)]))
    assert world.run(30, lambda: world.is_up(a, b))
    world.speakers[b].disable("to_a", now=world.now)
    world.settle(b)
    world.run(1)
    told: list[str] = []
    for _, who, event in world.events:
        notices = SessionNotices(
            world.speakers[who],
            lambda kind, what, who=who: told.append(f"{who}: {kind}: {what}"),  # type: ignore[misc]
            lambda ip: f"node {format_ip(ip)}",
        )
        notices.event(event)
    assert sorted(told) == [
        f"{a}: BGP session down: node {b}: Received: Administrative shutdown",
        f"{a}: BGP session up: node {b}",
        f"{b}: BGP session down: node {a}: Sent: Administrative shutdown",
        f"{b}: BGP session up: node {a}",
    ]


def test_a_pods_events_are_logged_and_its_warnings_once(lines: Callable[[], list[str]]) -> None:
    async def main(world: World) -> None:
        pod = PodNotices(RoleEnv(world.clock, random.Random(1), LOG), "default/web")
        for _ in range(3):
            pod.warned("Failed", "no such image")
        pod.started("a", "10.2.1.2", 0)
        pod.started("b", "10.2.1.2", 0)
        pod.container_ended("a", 3)
        pod.started("a", "10.2.1.2", 1)
        pod.ended()
        pod.ended()
        assert lines() == [
            "Failed: pod default/web: no such image",
            "pod started: default/web at 10.2.1.2",
            "container exited: a of pod default/web with exit status 3",
            "container restarted: a of pod default/web",
            "pod stopped: default/web",
        ]

    simulate(main)
