"""The free addresses of a peer's own ranges, compared with a model that uses sets."""

from __future__ import annotations

import random

from podwire.agents.weave.core.ipam.messages import AddressRange
from podwire.agents.weave.core.ipam.space import Space

SIZE = 32


def donation(free: set[int]) -> AddressRange | None:
    """Return the largest aligned free block, or its upper half if it is most of what is free."""
    runs: list[list[int]] = []
    for ip in sorted(free):
        if ip - 1 not in free:
            runs.append([])
        runs[-1].append(ip)
    # The first of the largest blocks of each run competes, and the last run wins a tie.
    blocks = []
    for run in runs:
        fitting = [
            (size, -start)
            for size in (1, 2, 4, 8, 16, 32)
            for start in run
            if start % size == 0 and start + size - 1 <= run[-1]
        ]
        size, start = max(fitting)
        blocks.append((size, -start))
    if not blocks:
        return None
    size, start = max(blocks)
    kept = size // 2 if 2 * size > len(free) else 0
    return AddressRange(start + kept, start + size)


def test_a_space_behaves_like_the_sets_of_owned_and_used_addresses() -> None:
    rng, space = random.Random(0), Space()
    own: set[int] = set()
    used: set[int] = set()
    for step in range(600):
        ip = rng.randrange(SIZE)
        if step % 15 == 0:
            bounds = sorted(rng.sample(range(SIZE + 1), 5))
            ranges = [AddressRange(*bounds[at : at + 2]) for at in range(4) if rng.random() < 0.8]
            space.set_ranges(ranges)
            own = {address for part in ranges for address in range(*part)}
            used &= own
        elif rng.random() < 0.5:
            space.use(ip)
            used |= {ip} & own
        else:
            space.release(ip)
            used -= {ip}

        wanted = AddressRange(*sorted(rng.sample(range(SIZE + 1), 2)))
        free = set(range(*wanted)) & own - used
        assert (space.owns(ip), ip in space) == (ip in own, ip in used)
        assert space.is_used([AddressRange(0, 0), wanted]) == bool(used & set(range(*wanted)))
        assert space.free_addresses(wanted) == len(free)
        assert space.lowest_free(wanted) == min(free, default=None)
        assert space.share(wanted) == donation(free)
