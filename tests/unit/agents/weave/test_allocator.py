"""Addresses for containers, and address space for peers that request it."""

from __future__ import annotations

import pytest

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.gob import INT, encode
from podwire.agents.weave.core.ipam.requests import AddressError
from podwire.agents.weave.core.ipam.storage import Address
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, parse_ip
from tests.support.networks.weave_addresses import POOL, Mesh, Node, ranges


def joined(count: int, seed: int) -> Mesh:
    """Nodes that have joined one after the other; the first one was alone."""
    mesh = Mesh(seed)
    for number in range(count):
        node = mesh.add(number, quorum=0 if number else 1)
        node.allocate("weave:expose")
        mesh.run()
        assert node.answers == ["ok"]
    return mesh


# With this seed, each node first requests space from its most likely donor.
LIKELY = 25


def test_nodes_that_join_one_after_another() -> None:
    mesh = joined(6, LIKELY)
    got = []
    for node in mesh.nodes.values():
        node.allocate("pod")
        got.append((node.addresses("weave:expose"), node.addresses("pod"), *ranges(node)[-1:]))
    assert got == [
        ("10.32.0.1", "10.32.0.2", "10.32.0.0+196608"),
        ("10.44.0.0", "10.44.0.1", "10.44.0.0+262144"),
        ("10.36.0.0", "10.36.0.1", "10.36.0.0+262144"),
        ("10.42.0.0", "10.42.0.1", "10.42.0.0+131072"),
        ("10.40.0.0", "10.40.0.1", "10.40.0.0+131072"),
        ("10.35.0.0", "10.35.0.1", "10.35.0.0+65536"),
    ]


def test_the_ring_of_three_nodes_has_four_entries() -> None:
    mesh = joined(3, LIKELY)
    for node in mesh.nodes.values():
        entries = [(Prefix(entry.token, 14), entry.peer) for entry in node.allocator.ring.entries]
        assert " ".join(f"{prefix} {peer}" for prefix, peer in entries) == (
            "10.32.0.0/14 1 10.36.0.0/14 3 10.40.0.0/14 1 10.44.0.0/14 2"
        )


def test_nodes_that_start_together_vote() -> None:
    mesh = Mesh()
    nodes = [mesh.add(number, quorum=2) for number in range(3)]
    for node in nodes:
        node.allocate("weave:expose")
    assert all(node.allocator.is_voting for node in nodes)
    mesh.run()
    assert [node.answers for node in nodes] == [["ok"]] * 3
    assert len({node.allocator.ring.seeds for node in nodes}) == 1
    assert len(mesh.owned()) == 3


def test_a_minority_creates_no_ring() -> None:
    mesh = Mesh()
    nodes = [mesh.add(number, quorum=2) for number in range(3)]
    mesh.part([[1], [2, 3]])
    for node in nodes:
        node.allocate("pod")
    mesh.run()
    assert [node.answers for node in nodes] == [[], ["ok"], ["ok"]]
    mesh.part([])
    nodes[0].allocator.retry()
    mesh.run()
    assert nodes[0].answers == ["ok"]
    assert len(mesh.owned()) == 3


def test_a_container_keeps_its_address() -> None:
    node = joined(1, 0).nodes[1]
    for _ in range(2):
        node.allocate("pod")
    assert node.addresses("pod") == "10.32.0.2"
    node.allocator.delete("pod")
    node.allocate("next")
    assert node.addresses("next") == "10.32.0.2"


def test_subnets_have_their_own_addresses() -> None:
    node = joined(1, 0).nodes[1]
    small = Prefix.parse("10.32.4.0/30")
    for ident in ("a", "b", "c"):
        node.allocate(ident, small)
    assert [node.addresses(ident) for ident in "abc"] == ["10.32.4.1", "10.32.4.2", ""]
    assert [request.ident for request in node.allocator.waiting] == ["c"]
    node.allocator.free("a", parse_ip("10.32.4.1"))
    assert node.addresses("c") == "10.32.4.1"


def test_a_request_can_be_cancelled() -> None:
    node = Mesh().add(0, quorum=2)
    node.allocate("pod")
    node.allocator.cancel(node.allocator.waiting[0])
    assert node.answers == ["cancelled"]
    assert not node.allocator.waiting


def claim(node: Node, ident: str, ip: str, *, later: bool = False) -> str:
    node.allocator.claim(ident, Address(parse_ip(ip), 12), node.answer, later=later)
    node.mesh.run()
    return node.answers[-1]


def test_claims() -> None:
    mesh = joined(3, LIKELY)
    first, second, _ = mesh.nodes.values()
    assert claim(first, "a", "10.32.0.9") == "ok"
    assert claim(first, "a", "10.32.0.9") == "ok"
    assert claim(first, "b", "10.32.0.9") == "address 10.32.0.9 is already owned by a"
    assert claim(first, "a", "192.0.2.1") == "ok"
    assert claim(first, "b", "192.0.2.1") == "address 192.0.2.1 already in use by a"
    # Its owner gives this single one away.
    assert claim(first, "c", "10.44.0.9") == "ok"
    assert second.allocator.ring.owner(parse_ip("10.44.0.9")) == first.name
    assert claim(first, "d", "10.44.0.0") == (
        "address 10.44.0.0 is owned by other peer 00:00:00:00:00:02 (kube-1)"
    )
    assert len(mesh.owned()) == 6


def test_a_claim_whose_owner_is_out_of_reach() -> None:
    mesh = joined(2, LIKELY)
    mesh.part([[1], [2]])
    first = mesh.nodes[1]
    first.answers.clear()
    first.allocator.claim("a", Address(parse_ip("10.44.0.9"), 12), first.answer)
    for _ in range(5):
        assert not first.answers
        first.allocator.retry()
    assert first.answers == ["address 10.44.0.9 is owned by other peer 00:00:00:00:00:02 (kube-1)"]


def test_a_claim_before_there_is_a_ring() -> None:
    node = Mesh().add(0, quorum=2)
    assert claim(node, "a", "10.32.0.9") == (
        "10.32.0.9 is in the range 10.32.0.0/12, but the allocator is not initialized yet"
    )
    assert claim(node, "b", "10.32.0.9", later=True) == "ok"
    assert [claimed.ident for claimed in node.allocator.claims] == ["b"]


def test_freeing_an_unallocated_address_fails() -> None:
    node = joined(1, 0).nodes[1]
    with pytest.raises(AddressError, match="Delete: no addresses for pod"):
        node.allocator.delete("pod")
    with pytest.raises(AddressError, match=r"Free: address 10\.32\.0\.9 not found for pod"):
        node.allocator.free("pod", parse_ip("10.32.0.9"))


def test_taking_over_from_a_dead_peer() -> None:
    mesh = joined(3, LIKELY)
    first = mesh.nodes[1]
    del mesh.nodes[3]
    assert first.allocator.take_over("kube-2") == 262144
    assert first.allocator.take_over("kube-2") == 0
    assert first.allocator.take_over("kube-9") == 0
    mesh.run()
    mesh.gossip()
    assert mesh.nodes[2].allocator.ring.entries == first.allocator.ring.entries


def test_a_peer_that_returns_after_a_takeover_starts_over() -> None:
    mesh = joined(3, LIKELY)
    first, second = mesh.nodes[1], mesh.nodes.pop(2)
    second.allocate("pod")
    assert first.allocator.take_over("kube-1")
    assert claim(first, "new", second.addresses("pod")) == "ok"
    mesh.nodes[2] = second
    second.start()
    lost: list[str] = []
    second.allocator.on_lost = lost.extend
    mesh.gossip()
    assert lost == ["weave:expose", "pod"]
    assert not second.allocator.owned
    second.allocate("pod")
    mesh.run()
    assert second.addresses("pod")
    assert len(mesh.owned()) == 4
    mesh.gossip()
    assert second.allocator.ring.entries == first.allocator.ring.entries


def test_leaving_gives_everything_to_a_peer() -> None:
    mesh = joined(3, LIKELY)
    mesh.nodes[1].allocator.leave()
    mesh.run()
    for node in mesh.nodes.values():
        assert node.allocator.ring.owned_by(1) == []
    assert len(mesh.owned()) == 2


def test_a_restart_keeps_all_addresses() -> None:
    mesh = joined(3, LIKELY)
    second = mesh.nodes[2]
    second.allocate("pod")
    entries, owned = second.allocator.ring.entries, second.allocator.owned
    second.start()
    assert second.allocator.ring.entries == entries
    assert second.allocator.owned == owned
    second.allocate("next")
    assert second.addresses("next") == "10.44.0.2"


def test_damaged_or_foreign_files_are_rejected() -> None:
    mesh = joined(1, 0)
    first = mesh.nodes[1]
    disk = first.disk
    assert disk is not None
    other = mesh.add(1, quorum=1)
    for text, error in [
        (disk[:-9], "damaged"),
        ("[]", "damaged"),
        (disk, "belongs to another peer, 00:00:00:00:00:01"),
    ]:
        other.disk = text
        with pytest.raises(UsageError, match=error):
            other.start()
    first.pool = Prefix.parse("10.0.0.0/8")
    with pytest.raises(UsageError, match=r"covers another range, 10\.32\.0\.0 to 10\.47\.255\.255"):
        first.start()


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (b"", "unknown message"),
        (b"\x07abc", "unknown message '07'"),
        (b"\x01abc", "gob"),
        (b"\x00" + encode((INT, 1)), "gob: int instead of a struct"),
    ],
)
def test_malformed_messages_are_rejected(data: bytes, error: str) -> None:
    node = joined(1, 0).nodes[1]
    disk = node.disk
    with pytest.raises(MeshError, match=error):
        node.allocator.receive_unicast(2, data, now=0.0)
    with pytest.raises(MeshError, match="gob"):
        node.allocator.merge_broadcast(2, data, now=0.0)
    assert node.disk == disk


def test_an_exhausted_pool() -> None:
    mesh = Mesh()
    pool = Prefix.parse("10.0.0.0/28")
    nodes = [mesh.add(number, 0 if number else 1, pool) for number in range(2)]
    for index in range(20):
        nodes[index % 2].allocate(f"pod-{index}")
        mesh.run()
    assert len(mesh.owned()) == 14
    assert sum(len(node.allocator.waiting) for node in nodes) == 6
    assert POOL.size > pool.size
