"""Peers of a mesh in virtual time: discovery, relaying, partitions and merges."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import pytest

from podwire.agents.weave.core.mesh.events import ConnectionEnded
from podwire.agents.weave.core.mesh.settings import MeshSettings
from podwire.agents.weave.core.mesh.topology import Topology
from tests.support.effort import examples
from tests.support.networks.weave_peers import MeshWorld

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.weave.core.channel import ChannelSender
    from tests.support.networks.weave_peers import Machine

# Peers connect only to configured addresses.
LONELY = MeshSettings(discovery=False)
FRAME = b"\xff" * 6 + bytes.fromhex("0200000001010806") + b"who has"


@dataclass
class Words:
    """A channel whose state is a set of words; everything it receives is kept."""

    known: set[bytes] = field(default_factory=set)
    heard: list[tuple[str, int, bytes]] = field(default_factory=list)

    def full_state(self) -> bytes | None:
        return b" ".join(sorted(self.known)) or None

    def merge_gossip(self, data: bytes, *, now: float) -> bytes | None:
        new = set(data.split()) - self.known
        self.known |= new
        return b" ".join(sorted(new)) or None

    def merge_broadcast(self, sender: int, data: bytes, *, now: float) -> bytes | None:
        self.heard.append(("broadcast", sender, data))
        return data

    def receive_unicast(self, sender: int, data: bytes, *, now: float) -> None:
        self.heard.append(("unicast", sender, data))

    def merge_waiting(self, waiting: bytes, newer: bytes) -> bytes:
        return b" ".join(sorted({*waiting.split(), *newer.split()}))


def add_channels(world: MeshWorld) -> list[tuple[Words, ChannelSender]]:
    receivers = [Words() for _ in world.machines]
    return [
        (words, machine.mesh.add_channel("words", words))
        for words, machine in zip(receivers, world.machines, strict=True)
    ]


def line(world: MeshWorld) -> list[Machine]:
    """Each is connected with the one before it."""
    for one, other in zip(world.machines, world.machines[1:], strict=False):
        world.join(other, one)
    return world.machines


def full_mesh(
    count: int, *, seed: int = 0, loss: float = 0.0, is_orderly: bool = True
) -> MeshWorld:
    world = MeshWorld(count, seed=seed, loss=loss, is_orderly=is_orderly)
    for machine in world.machines[1:]:
        world.join(machine, world.machines[0])
    world.until(world.is_complete)
    return world


def test_peers_that_open_two_connections_keep_one() -> None:
    world = MeshWorld(6, is_orderly=False)
    for machine in world.machines:
        world.join(machine, *(other for other in world.machines if other is not machine))
    world.until(world.is_complete)
    reasons = {
        event.connection.close_reason.partition(" to ")[0]
        for machine in world.machines
        for event in machine.events
        if isinstance(event, ConnectionEnded)
    }
    assert "Multiple connections" in reasons
    world.run(10)
    assert world.is_complete()


def test_peers_that_connect_in_order_open_one_connection() -> None:
    world = MeshWorld(6)
    for machine in world.machines:
        world.join(machine, *(other for other in world.machines if other is not machine))
    world.until(world.is_complete, 2)
    ended = [
        e for machine in world.machines for e in machine.events if isinstance(e, ConnectionEnded)
    ]
    assert ended == []


def test_all_peers_discover_each_other() -> None:
    world = full_mesh(6)
    assert world.now < 2
    world.run(1)
    for machine in world.machines:
        assert len(machine.mesh.connections) == 5
        assert all(link.is_established for link in machine.mesh.topology.own.connections)


@pytest.mark.slow
def test_peers_that_start_together_do_not_each_send_the_full_topology(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Else the time for a start grows with the cube of their number."""
    written = []
    emit = Topology.emit

    def count(topology: Topology, names: Iterable[int]) -> bytes:
        written.append(topology)
        return emit(topology, names)

    monkeypatch.setattr(Topology, "emit", count)
    world = MeshWorld(20)
    for machine in world.machines:
        world.join(machine, *(other for other in world.machines if other is not machine))
    world.until(world.is_complete, 2)
    assert len(written) < 8 * len(world.machines)


def test_three_in_a_line_relay_what_is_not_for_them() -> None:
    world = MeshWorld(3, settings=LONELY)
    first, middle, last = line(world)
    channels = add_channels(world)
    world.until(world.is_complete)
    detours = {name: hop for name, hop in first.mesh.routes.unicast.items() if hop != name}
    assert detours == {last.name: middle.name}
    assert all(hop == name for name, hop in middle.mesh.routes.unicast.items())

    assert channels[0][1].unicast(last.name, b"for the last")
    channels[2][1].broadcast(b"for all")
    assert not channels[0][1].unicast(99, b"for nobody")
    for machine in world.machines:
        world.settle(machine)
    world.run(1)
    everywhere = ("broadcast", last.name, b"for all")
    heard = [words.heard for words, _ in channels]
    assert heard == [[everywhere], [everywhere], [("unicast", first.name, b"for the last")]]

    world.capture(first, FRAME)
    world.run(1)
    assert [machine.frames for machine in world.machines] == [[], [FRAME], [FRAME]]


def test_a_unicast_does_not_overtake_what_was_announced_before() -> None:
    world = MeshWorld(3, settings=LONELY)
    line(world)
    channels = add_channels(world)
    world.until(world.is_complete)
    sender = channels[0][1]
    sender.broadcast(b"the news")
    sender.unicast(world.machines[2].name, b"as you know")
    world.settle(world.machines[0])
    world.run(1)
    assert [data for _, _, data in channels[2][0].heard] == [b"the news", b"as you know"]


@pytest.mark.parametrize("loss", [0.0, 0.2])
def test_gossip_reaches_all_peers(loss: float) -> None:
    world = MeshWorld(12, loss=loss, settings=LONELY)
    line(world)
    channels = add_channels(world)
    world.until(world.is_complete)
    channels[3][0].known.add(b"hello")
    world.machines[3].mesh.gossip(channels[3][1]._channel, b"hello")
    world.settle(world.machines[3])
    world.until(lambda: all(words.known == {b"hello"} for words, _ in channels), 1)


@pytest.mark.parametrize("seed", range(examples(5)))
def test_a_partitioned_mesh_heals(seed: int) -> None:
    world = full_mesh(6, seed=seed, loss=0.05)
    left, right = world.machines[:2], world.machines[2:]
    world.cut(left, right)
    world.until(lambda: world.is_complete(left) and world.is_complete(right), 125)
    # One peer leaves during the partition, and one returns with a new identity.
    world.power_off(right[0])
    world.restart(right[1])
    world.join(right[1], right[2])
    world.until(lambda: world.is_complete(right), 125)
    world.heal()
    # Only the first peer was configured anywhere; it is tried again and again.
    world.until(world.is_complete, 600)
    world.loss = 0.0
    world.capture(left[0], FRAME)
    world.run(1)
    assert [len(machine.frames) for machine in world.machines] == [0, 1, 0, 1, 1, 1]


def test_frames_detour_around_a_broken_link() -> None:
    world = full_mesh(3)
    first, second, third = world.machines
    world.cut([first], [second])
    took = world.until(lambda: first.mesh.routes.unicast.get(second.name) == third.name, 70)
    assert took > 40
    # Until the others know it too, they pass a broadcast on as before.
    world.until(world.agree, 3)
    world.capture(first, FRAME)
    world.run(1)
    assert [len(machine.frames) for machine in world.machines] == [0, 1, 1]
    reasons = [each.connection.close_reason for each in first.events if hasattr(each, "connection")]
    assert "timed out waiting for UDP heartbeat" in reasons


def test_a_peer_that_comes_back_supersedes_what_is_remembered_of_it() -> None:
    # It connects immediately, before the others forget it.
    world = full_mesh(4, is_orderly=False)
    back = world.machines[3]
    world.run(40)
    version = back.mesh.topology.own.version
    world.restart(back)
    assert back.mesh.topology.own.version == 0
    world.join(back, world.machines[0])
    world.until(world.is_complete)
    assert back.mesh.topology.own.version > version


def test_two_peers_with_one_short_id_settle_it() -> None:
    world = MeshWorld(2)
    first, second = world.machines
    own = first.mesh.topology.own
    topology = second.mesh.topology
    topology._store(topology.own._replace(short_id=own.short_id))
    world.join(second, first)
    world.until(world.is_complete)
    world.until(lambda: world.agree() and topology.own.short_id != own.short_id, 5)
    assert first.mesh.topology.own.short_id == own.short_id


@pytest.mark.slow
def test_an_idle_mesh_sends_little_traffic() -> None:
    world = full_mesh(10)
    world.run(40)
    before = [machine.octets for machine in world.machines]
    world.run(120)
    rates = [(m.octets - b) / 120 for m, b in zip(world.machines, before, strict=True)]
    # A full topology of 10 peers is some 4 kB; six or seven neighbours get it twice a minute.
    assert max(rates) < 1000


def test_a_change_in_a_larger_mesh_is_known_in_half_a_second() -> None:
    world = MeshWorld(15)
    for number, machine in enumerate(world.machines):
        world.join(machine, *world.machines[:number][:3])
    world.run(5)
    assert world.is_complete()
    one, other = world.machines[7].mesh, world.machines[8].name
    one.connections[other].failed("cut", now=world.now)
    world.settle(world.machines[7])
    name, version = one.topology.own.name, one.topology.own.version
    world.run(0.5)
    known = [machine.mesh.topology.records[name].version for machine in world.machines]
    assert min(known) >= version
