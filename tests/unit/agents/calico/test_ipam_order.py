"""Go's random numbers and the order in which hosts try blocks: checked against known outputs."""

from __future__ import annotations

import itertools

import pytest

from podwire.agents.calico.ipam.core.gorand import USUAL_CONSTANTS, GoSource, compute_constant
from podwire.agents.calico.ipam.core.order import block_order, fnv1_32, sorted_blocks
from podwire.agents.calico.resources.net import read_cidr
from podwire.emulator.net.addr import Prefix


def test_the_source_gives_the_numbers_go_programs_print() -> None:
    source = GoSource(1)
    # What every Go tour prints with seed 1.
    assert [source.int63() for _ in range(4)] == [
        5577006791947779410,
        8674665223082153551,
        6129484611666145821,
        4037200794235010051,
    ]


def test_the_first_draws_use_stored_constants_that_equal_the_computed_ones() -> None:
    compute_constant.cache_clear()
    source = GoSource(1)
    for _ in range(16):
        source.uint64()
    assert compute_constant.cache_info().misses == 0
    assert {index: compute_constant(index) for index in USUAL_CONSTANTS} == USUAL_CONSTANTS


def test_seeds_that_go_folds_together_give_the_same_numbers() -> None:
    assert GoSource(0).int63() == GoSource(89482311).int63()
    assert GoSource(-1).int63() == GoSource((1 << 31) - 2).int63()
    assert GoSource((1 << 31) - 1).int63() == GoSource(0).int63()


def test_the_random_source_continues_past_its_initial_state() -> None:
    source, again = GoSource(7), GoSource(7)
    numbers = [source.uint64() for _ in range(2000)]
    assert numbers == [again.uint64() for _ in range(2000)]
    for at in range(607, 2000):
        assert numbers[at] == (numbers[at - 607] + numbers[at - 273]) % (1 << 64)


@pytest.mark.parametrize(
    ("host", "block"),
    [
        ("kube-0", "192.168.145.64/26"),
        ("kube-1", "192.168.126.64/26"),
        ("node-1", "192.168.84.128/26"),
        ("kube-master", "192.168.221.192/26"),
    ],
)
def test_hosts_of_real_clusters_get_their_blocks(host: str, block: str) -> None:
    order = block_order(read_cidr("192.168.0.0/16"), 26, host, now_ns=0)
    assert str(next(order)) == block


def test_fnv_1_multiplies_before_it_mixes() -> None:
    # Reference values of the FNV authors.
    assert fnv1_32("") == 0x811C9DC5
    assert fnv1_32("a") == 0x050C5D7E
    assert fnv1_32("foobar") == 0x31F0B262


@pytest.mark.parametrize(
    ("pool", "size"),
    [
        ("10.0.0.0/16", 26),
        ("10.0.0.0/26", 26),
        ("10.10.1.0/24", 27),
        ("10.10.1.0/28", 32),
        ("fd80:24e2:f998:72d6::/116", 122),
        ("fd80:24e2:f998:72d6::/121", 128),
    ],
)
def test_every_block_comes_exactly_once(pool: str, size: int) -> None:
    cidr = read_cidr(pool)
    found = list(block_order(cidr, size, "host", now_ns=123))
    step = found[0].size
    starts = [block.network for block in found]
    assert sorted(starts) == list(range(cidr.network, cidr.network + cidr.size, step))
    following = {start: start + step for start in starts} | {max(starts): min(starts)}
    assert all(following[one] == other for one, other in itertools.pairwise(starts))


def test_a_pool_of_2_to_the_74_blocks_has_an_order() -> None:
    order = block_order(read_cidr("fd00::/48"), 122, "kube-0", now_ns=0)
    first, second = next(order), next(order)
    assert second.network - first.network == 64
    assert read_cidr("fd00::/48").covers(first)


def test_blocks_of_one_address_have_a_new_order_each_time() -> None:
    pool = read_cidr("10.0.0.0/24")
    firsts = {next(block_order(pool, 32, "host", now_ns=now)) for now in range(20)}
    assert len(firsts) > 1


def test_large_reservations_are_skipped_in_one_step() -> None:
    pool, free = read_cidr("fd00::/56"), read_cidr("fd00::/121")
    without = [read_cidr("fd00::/8")]
    assert list(block_order(pool, 122, "kube-0", now_ns=0, without=without)) == []
    # The upper half of each network around the first two blocks.
    without = [Prefix(pool.network | 1 << (128 - length), length) for length in range(57, 122)]
    found = list(block_order(pool, 122, "kube-0", now_ns=0, without=without))
    assert found == [Prefix(free.network, 122), Prefix(free.network + 64, 122)]


def test_existing_blocks_are_sorted_without_enumerating_the_pool() -> None:
    pool = read_cidr("192.168.0.0/22")
    order = list(block_order(pool, 26, "kube-0", now_ns=0))
    blocks = sorted([*order[::3], read_cidr("10.0.0.0/26")])
    assert sorted_blocks(blocks, pool, 26, "kube-0", now_ns=0) == order[::3]
