"""The order in which a shared cluster gets its nodes back."""

from __future__ import annotations

import itertools

from podwire.testing.shared_cleanup.nodes import Place, next_change

CLUSTERS = [
    [Place(name, (ip,)) for name, ip in zip(names, ips, strict=True)]
    for size in (1, 2)
    for names in itertools.combinations("abc", size)
    for ips in itertools.permutations("123", size)
]


def test_each_step_is_valid_and_unchanged_nodes_stay() -> None:
    for start, wanted in itertools.product(CLUSTERS, repeat=2):
        now = {*start}
        for _ in range(8):
            if node := next_change(sorted(now), wanted):
                free = min({(ip,) for ip in "1234"} - {each.ips for each in now})
                now ^= {node._replace(ips=node.ips or free)}
            assert (
                len({each.name for each in now}) == len({each.ips for each in now}) == len(now) > 0
            )
            assert now >= {*start} & {*wanted}
        assert now == {*wanted}
