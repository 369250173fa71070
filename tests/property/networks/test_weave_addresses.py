"""No address is assigned twice under any faults of messages, links and nodes; rings converge."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.net.addr import Prefix
from tests.support.effort import examples
from tests.support.networks.weave_addresses import Mesh

# A small range, so that nodes run out of addresses and ask each other.
POOL = Prefix.parse("10.0.0.0/26")
STEPS = 120


def live_through(mesh: Mesh, votes: bool) -> None:
    """Let containers come and go while messages are lost, doubled and late, and links break."""
    rng = mesh.rng
    count = rng.randint(2, 5)
    quorum = count // 2 + 1 if votes else 0
    nodes = [mesh.add(number, quorum or int(number == 0), POOL) for number in range(count)]
    for step in range(STEPS):
        node = rng.choice(nodes)
        match rng.choices(
            ("allocate", "delete", "deliver", "lose", "double", "retry", "restart", "part", "heal"),
            (20, 8, 50, 4, 4, 6, 2, 1, 2),
        )[0]:
            case "allocate":
                node.allocate(f"pod-{step}")
            case "delete" if node.allocator.owned:
                node.allocator.delete(rng.choice([*node.allocator.owned]))
            case "deliver" if mesh.messages:
                mesh.deliver(rng.randrange(len(mesh.messages)))
            case "lose" if mesh.messages:
                mesh.messages.pop(rng.randrange(len(mesh.messages)))
            case "double" if mesh.messages:
                mesh.messages.append(rng.choice(mesh.messages))
            case "retry":
                node.allocator.retry()
            case "restart":
                node.start()
            case "part":
                names = rng.sample([*mesh.nodes], count)
                cut = rng.randint(1, count - 1)
                mesh.part([names[:cut], names[cut:]])
            case "heal":
                mesh.part([])
        mesh.owned()


@settings(max_examples=examples(60))
@given(st.integers(0, 2**32), st.booleans())
def test_no_address_is_given_twice_and_rings_become_equal(seed: int, votes: bool) -> None:
    mesh = Mesh(seed)
    live_through(mesh, votes)
    mesh.part([])
    mesh.run()
    nodes = [node.allocator for node in mesh.nodes.values()]
    # An address is requested, so a ring will be created.
    for _ in range(8):
        nodes[0].retry()
        mesh.nodes[1].allocate("last")
        mesh.run()
        mesh.gossip()
    mesh.owned()
    assert nodes[0].ring.entries
    for node in nodes:
        assert node.ring.entries == nodes[0].ring.entries
        owned = node.ring.owned_by(node.ring.state().peer)
        assert all(
            any(start <= ip < end for start, end in owned)
            for addresses in node.owned.values()
            for ip, _ in addresses
        )


@settings(max_examples=examples(20))
@given(st.integers(0, 2**32))
def test_duplicates_from_a_takeover_during_a_partition_end_with_it(seed: int) -> None:
    mesh = Mesh(seed)
    nodes = [mesh.add(number, int(number == 0), POOL) for number in range(4)]
    lost: list[str] = []
    for node in nodes:
        node.allocator.on_lost = lost.extend
        node.allocate(node.nickname)
        mesh.run()
    mesh.gossip()
    taker, near, returned, far = mesh.rng.sample(nodes, 4)
    mesh.part([(taker.name, near.name), (returned.name, far.name)])
    assert taker.allocator.take_over(returned.nickname)
    for number in range(mesh.rng.randint(10, 80)):
        mesh.rng.choice(nodes).allocate(f"pod-{number}")
        mesh.run()
    running = {ident for node in nodes for ident in node.allocator.owned}

    mesh.part([])
    for _ in range(3):
        mesh.gossip()
    kept = set(mesh.owned().values())
    assert running - kept == running & set(lost)
    for node in nodes:
        assert node.allocator.ring.owned_by(node.name) == taker.allocator.ring.owned_by(node.name)
