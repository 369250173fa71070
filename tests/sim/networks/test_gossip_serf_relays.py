"""serf's queries and events reach every node that has a path, and the responses return."""

from __future__ import annotations

import base64
import itertools
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire.agents.gossip.core.events import QueryReceived, QueryResponded, UserEventReceived
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import User, emit_message
from podwire.agents.gossip.core.packets import MAX_PACKET, parse_packet
from podwire.agents.gossip.core.serf.member import MAX_HOPS
from podwire.agents.gossip.core.serf.messages import Relay, emit_serf, parse_serf
from podwire.agents.gossip.core.settings import GossipSettings
from tests.support.networks.gossip_nodes import NodeWorld

if TYPE_CHECKING:
    from tests.support.networks.gossip_members import Host

pytestmark = pytest.mark.slow

NEW_KEY = base64.b64encode(b"n" * 16).decode()
SIZE = 9
PAIRS = set(itertools.combinations(range(SIZE), 2))
LINKS = {
    "one cut": PAIRS - {(1, 2)},
    "line": set(itertools.pairwise(range(SIZE))),
    "star": {(0, leaf) for leaf in range(1, SIZE)},
}


def world_of(shape: str, settings: GossipSettings | None = None) -> NodeWorld:
    world = NodeWorld(SIZE, settings or GossipSettings())
    for one, other in PAIRS - LINKS[shape]:
        world.cut([world.hosts[one]], [world.hosts[other]])
    world.run(30)
    assert world.agree()
    return world


def events_of(host: Host, kind: type) -> list:
    return [event for _, event in host.events if isinstance(event, kind)]


def ask(world: NodeWorld, origin: Host) -> None:
    origin.member.send_query("load", wants_ack=True, now=world.now)
    world.settle(origin)
    world.run(1)


@pytest.mark.parametrize("shape", LINKS)
def test_every_node_acks_and_sends_a_response_of_the_largest_size(shape: str) -> None:
    world = world_of(shape)
    origin = world.hosts[1]
    ask(world, origin)
    for host in world.hosts:
        (query,) = events_of(host, QueryReceived)
        host.member.respond_to_query(query.key[1], bytes(970), now=world.now)
        world.settle(host)
    world.run(1)
    heard = [(each.sender, len(each.payload)) for each in events_of(origin, QueryResponded)]
    assert sorted(heard) == [(host.name, size) for host in world.hosts for size in (0, 970)]


def test_an_event_and_a_refuted_leave_reach_all_leaves_of_a_star() -> None:
    world = world_of("star")
    origin, accused = world.hosts[1:3]
    origin.member.send_event("deploy")
    origin.member.force_leave(accused.name)
    world.settle(origin)
    world.run(0.1)
    for host in world.hosts:
        assert [event.name for event in events_of(host, UserEventReceived)] == ["deploy"]
        assert host.member.status(host.member.member(accused.name)) == "alive"


def test_a_relay_counts_the_hops_and_drops_a_message_that_loops() -> None:
    world = world_of("line")
    sender, relay, next_relay, target = world.hosts[:4]
    message = Relay(target.ip, PORT, target.name, bytes(1024))

    def forwarded(hops: int) -> list[tuple[int, object]]:
        data = emit_message(User(emit_serf(message._replace(hops=hops))))
        relay.member.receive_datagram(data, sender.ip, PORT, now=world.now)
        datagrams = relay.member.datagrams_to_send()
        assert all(len(each.data) <= MAX_PACKET for each in datagrams)
        return [
            (each.ip, parse_serf(part.payload))
            for each in datagrams
            for part in parse_packet(each.data)
            if isinstance(part, User)
        ]

    assert forwarded(MAX_HOPS - 1) == [(next_relay.ip, message._replace(hops=MAX_HOPS))]
    assert forwarded(MAX_HOPS) == []


def test_a_ring_rotates_its_key() -> None:
    file = {"network": {"type": "gossip", "encryption": True}, "topology": "ring"}

    async def main() -> None:
        async with podwire.Cluster(file, nodes=6, dns=False, time="virtual") as cluster:

            async def serf(*arguments: str) -> str:
                return (await cluster.exec("node-0", "serf", *arguments, check=True)).stdout

            old_key, holders = (await serf("keys", "-list")).split()[-2:]
            assert holders == "[6/6]"
            await serf("keys", "-install", NEW_KEY)
            await serf("keys", "-use", NEW_KEY)
            await serf("keys", "-remove", old_key)
            assert (await serf("keys", "-list")).endswith(f"\n\n{NEW_KEY}  [6/6]\n")
            assert "Successfully contacted all live nodes" in await serf("reachability")

    podwire.run(main, time="virtual", seed=1)
