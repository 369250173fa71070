"""The routing table and its channels: what is stored, counted, traced and passed to exporters."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from podwire.agents.bird.core.config import Dest, Limit, LimitAction
from podwire.agents.bird.core.filters.language import ACCEPT_ALL, Accept, Attr, Filter, Set, Source
from podwire.agents.bird.core.messages.attributes import LLGR_STALE, NO_LLGR, Attrs
from podwire.agents.bird.core.net import Afi, parse_address
from podwire.agents.bird.core.path import METRIC_UNKNOWN, HostEntry, NextHop, Path
from podwire.agents.bird.core.routes import channel as channel_module
from podwire.agents.bird.core.routes.channel import Channel, Stats
from podwire.agents.bird.core.routes.decision import mergeable, select
from tests.support.bgp.bgp_core import (
    NET_A,
    NET_B,
    A,
    B,
    C,
    Recorder,
    Rib,
    rejecting,
    route,
    sequence,
    words,
)

NEAR, FAR, NOWHERE = (parse_address(f"10.{second}.0.9") for second in (0, 1, 2))


class Follower:
    """An exporter that records its notifications as (key, path)."""

    def __init__(self, rib: Rib, *, all_paths: bool = False, skips: bool = False) -> None:
        self.wants_all_paths, self.skips_nonclients = all_paths, skips
        self.changes: list[tuple[bytes, Path | None]] = []
        rib.table.exporters.append(self)

    def best_changed(self, keys, path, *, is_new=False) -> None:
        assert not self.wants_all_paths
        self.changes += [(key, path) for key in keys]

    def path_changed(self, keys, channel, path_id, path) -> None:
        assert self.wants_all_paths
        self.changes += [(key, path) for key in keys]

    def path_ids_waiting(self, channel) -> list[int]:
        return [77]

    def take(self) -> Counter:
        changes, self.changes = self.changes, []
        return Counter(changes)


def contents(channel: Channel) -> set[tuple[bytes, int]]:
    """Return the network and path identifier of each route of a channel in its table."""
    table = channel.table
    return {(key, p.path_id) for key, paths in table.items() for p in paths if p.channel is channel}


def resolving_rib() -> Rib:
    """Return a table in which NEAR is on the link, FAR behind a gateway, and NOWHERE unknown."""
    rib = Rib()
    rib.connect("10.0.0.0/24")
    rib.connect("10.1.0.0/24", gateway=NEAR)
    return rib


@pytest.mark.parametrize("is_traced", [False, True])
def test_any_updates_have_the_effects_of_a_model_with_one_route_per_source(is_traced: bool) -> None:
    rng, rib = random.Random(1), Rib()
    table = rib.table
    internal = rib.channel("internal")
    external = rib.channel("external", external=True)
    static = rib.channel("static", Source.STATIC)
    # A source is a channel with a path identifier.  Preferences of different sources never tie.
    sources = [(internal, 0), (external, 0), (external, 1), (static, 0)]
    best_only, everything = Follower(rib), Follower(rib, all_paths=True)
    skipping = Follower(rib, all_paths=True, skips=True)
    model: dict[bytes, dict[int, Path]] = {A: {}, B: {}, C: {}}
    nonclient_changes = Counter()
    trace = Recorder()

    def best(key: bytes) -> Path | None:
        return max(model[key].values(), key=lambda path: path.attrs.preference, default=None)

    for _ in range(400):
        source = rng.randrange(len(sources))
        channel, path_id = sources[source]
        channel.trace = trace if is_traced else None
        keys = rng.sample([A, B, C], rng.randrange(4))
        path = None
        if rng.random() < 0.4:
            path = route(channel, path_id=path_id, preference=rng.choice([10, 20]) + source)

        changed, new_best, lines = [], [], []
        for key in keys:
            old, old_best = model[key].get(source), best(key)
            if (old and old.attrs) == (path and path.attrs):
                lines += [("ignored", key, path)] if path else []
                continue
            changed.append((key, path))
            if path is None:
                del model[key][source]
                suffix = " [replaced]" if model[key] else " [sole]"
                lines.append(("removed" + (suffix if old is old_best else ""), key, old))
            else:
                model[key][source] = path
                lines.append(("added [best]" if best(key) is path else "added", key, path))
            if best(key) is not old_best:
                new_best.append((key, best(key)))
        if channel is internal:
            nonclient_changes["updates" if path else "withdraws"] += len(changed)

        result = table.update(channel, path_id, keys, path)
        assert result == (len(changed), len(keys) - len(changed))
        assert (best_only.take(), everything.take()) == (Counter(new_best), Counter(changed))
        assert skipping.take() == Counter([] if channel is internal else changed)
        if is_traced:
            assert trace.take() == [("imported", what, Afi.IPV4, *rest) for what, *rest in lines]
        for key, paths in model.items():
            assert (table.best(key), set(table.paths(key))) == (best(key), set(paths.values()))
        for each in (internal, external, static):
            preferred = [key for key in model if best(key) and best(key).channel is each]
            assert (each.routes, each.preferred) == (len(contents(each)), len(preferred))
        assert table.exportable_bgp == external.routes
        assert set(table.not_bgp()) == {key for key, _ in contents(static)}
        assert table.nonclient_updates == nonclient_changes["updates"]
        assert table.nonclient_withdraws == nonclient_changes["withdraws"]


def test_routes_that_differ_only_in_their_destination_are_different() -> None:
    rib = Rib()
    static = rib.channel("static", Source.STATIC)
    on_eth0, on_eth1 = (NextHop(b"", "eth0"),), (NextHop(b"", "eth1"),)
    for attrs, dest, nexthops in [
        (Attrs(), Dest.BLACKHOLE, ()),
        (Attrs(), Dest.PROHIBIT, ()),
        (Attrs(), Dest.UNICAST, on_eth0),
        (Attrs(), Dest.UNICAST, on_eth1),
        (Attrs(med=1), Dest.UNICAST, on_eth1),
    ]:
        path, copy = (Path(static, attrs, 0.0, dest=dest, nexthops=nexthops) for _ in range(2))
        static.set_routes({A: path})
        static.set_routes({A: copy})
        assert rib.table.best(A) is path
    static.set_routes({B: path})
    assert contents(static) == {(B, 0)}
    assert (static.stats.imp_updates_received, static.stats.imp_withdraws_received) == (6, 1)


def test_each_criterion_of_the_decision_outranks_all_later_ones() -> None:
    # Each row has the better and the worse value; the fields are of the route or of its channel.
    criteria = [
        ("preference", 101, 100),
        ("dest", Dest.UNICAST, Dest.UNREACHABLE),
        ("communities", b"", words(LLGR_STALE)),
        ("local_pref", None, 99),
        ("as_path", sequence(1), sequence(1, 2)),
        ("origin", None, 1),
        ("med", None, 1),
        ("external", True, False),
        ("metric", 0, 1),
        ("originator_id", None, 6),
        ("cluster_list", words(9), words(1, 2)),
        ("neighbor", 1, 2),
        ("path_id", 1, 2),
    ]

    def build(fields: dict) -> Path:
        channel = Rib().channel(
            external=fields.pop("external"), neighbor=fields.pop("neighbor"), router_id=5
        )
        hop = HostEntry(NEAR)
        hop.dest, hop.metric = fields.pop("dest"), fields.pop("metric")
        path_id = fields.pop("path_id")
        return Path(channel, Attrs(**fields), 0.0, path_id=path_id, hop=hop)

    better = {name: value for name, value, _ in criteria}
    for index, (name, _, worse_value) in enumerate(criteria):
        winner = build(better | {later: worse for later, _, worse in criteria[index + 1 :]})
        loser = build(better | {name: worse_value})
        assert select([winner, loser]) is select([loser, winner]) is winner, name
        # Routes are merged if only a tie-breaker separates them.
        is_tie_breaker = name in ("originator_id", "cluster_list", "neighbor", "path_id")
        assert mergeable(build(dict(better)), loser) == is_tie_breaker, name
        assert mergeable(loser, build(dict(better))) == is_tie_breaker, name


def test_age_decides_only_between_external_routes_with_prefer_older() -> None:
    for external in (False, True):
        for prefer_older in (False, True):
            options = {"external": external, "prefer_older": prefer_older}
            older = route(Rib().channel(router_id=2, **options), at=1.0)
            newer = route(Rib().channel(router_id=1, **options), at=2.0)
            assert select([older, newer]) is (older if external and prefer_older else newer)


def test_path_length_can_be_ignored_and_med_counts_within_one_neighbor_as() -> None:
    first, second = (Rib().channel(router_id=number, path_metric=False) for number in (1, 2))
    longer = route(first, as_path=sequence(1, 2), med=9)
    other_as = route(second, as_path=sequence(2), med=1)
    assert select([other_as, longer]) is longer
    assert mergeable(longer, other_as)


def test_only_reachable_bgp_routes_are_merged_with_another() -> None:
    rib = Rib()
    learned, static = route(rib.channel()), route(rib.channel(source=Source.STATIC))
    assert mergeable(static, static)
    assert not mergeable(learned, static)
    assert not mergeable(static, learned)
    assert not mergeable(*(route(rib.channel(), next_hop=NOWHERE) for _ in range(2)))


def test_a_next_hop_follows_the_longest_prefix_that_is_not_of_bgp() -> None:
    rib = resolving_rib()
    rib.connect("10.0.0.0/15", dev="eth1")
    learned = rib.channel()
    learned.announce([b"\x18" + NEAR[:3], b"\x20" + NEAR], route(learned, preference=999))
    rib.resolver.local = {parse_address("10.0.0.1")}
    expected = {
        NEAR: (Dest.UNICAST, (NextHop(NEAR, "eth0"),), 0),
        FAR: (Dest.UNICAST, (NextHop(NEAR, "eth0"),), METRIC_UNKNOWN),
        NOWHERE: (Dest.UNREACHABLE, (), METRIC_UNKNOWN),
        parse_address("10.0.0.1"): (Dest.UNREACHABLE, (), METRIC_UNKNOWN),
    }
    for address, resolution in expected.items():
        path = route(learned, next_hop=address)
        assert (path.dest, path.nexthops, path.igp_metric) == resolution
        assert path.hop is rib.resolver.entry(address)


def test_an_ipv6_next_hop_on_the_link_prefers_its_link_local_address() -> None:
    rib = Rib(Afi.IPV6)
    rib.connect("fd00::/64")
    address, link_local = parse_address("fd00::9"), parse_address("fe80::9")
    assert rib.resolver.entry(address + link_local).nexthops == (NextHop(link_local, "eth0"),)
    assert rib.resolver.entry(address + address).nexthops == (NextHop(address, "eth0"),)
    scoped = rib.resolver.entry(link_local, "eth1")
    assert (scoped.dest, scoped.metric) == (Dest.UNICAST, 0)
    assert scoped.nexthops == (NextHop(link_local, "eth1"),)


def test_a_next_hop_that_loses_its_route_changes_only_the_networks_that_use_it() -> None:
    rib = Rib()
    rib.connect("10.0.0.0/24")
    static = rib.connect("10.1.0.0/24")
    one, other = rib.channel("one"), rib.channel("other")
    moving, steady = route(one, next_hop=FAR, local_pref=200), route(other, next_hop=NEAR)
    one.announce([A, B], moving)
    other.announce([B, C], steady)
    static.set_routes({})
    best_only, everything = Follower(rib), Follower(rib, all_paths=True)
    assert rib.table.igp_changed
    rib.resolver.refresh()
    assert best_only.changes == [(A, moving), (B, steady)]
    assert everything.changes == [(A, moving), (B, moving)]
    assert (moving.reachable, moving.nexthops, rib.table.igp_changed) == (False, (), False)
    assert (one.preferred, other.preferred) == (1, 2)


def test_an_import_filter_keeps_rejected_routes_for_a_later_filter() -> None:
    channel, trace = Rib().channel(), Recorder()
    path = route(channel)
    assert (channel.announce([A], path), channel.announce([A], path)) == (1, 1)
    channel.import_filter, channel.trace = rejecting(NET_A, NET_B), trace
    assert channel.announce([A, B, C], path) == 1
    assert channel.filtered() == [(A, path), (B, path)]
    assert trace.take("import_rejected") == [
        ("import_rejected", "filtered out", Afi.IPV4, key, path) for key in (A, B)
    ]
    channel.withdraw(0, [B, C])
    assert channel.stats == Stats(
        imp_updates_received=5,
        imp_updates_accepted=2,
        imp_updates_ignored=1,
        imp_updates_filtered=2,
        imp_withdraws_received=2,
        imp_withdraws_accepted=2,
        imp_withdraws_ignored=2,
    )
    channel.refilter(ACCEPT_ALL)
    assert contents(channel) == {(A, 0)}


def test_a_next_hop_that_an_import_filter_sets_is_resolved() -> None:
    rib = resolving_rib()
    channel = rib.channel(import_filter=Filter((Set(Attr.NEXT_HOP, NEAR), Accept())))
    channel.announce([A], route(channel, next_hop=NOWHERE, path_id=3, at=5.0))
    path = rib.table.best(A)
    assert (path.nexthops, path.path_id, path.learned_at) == ((NextHop(NEAR, "eth0"),), 3, 5.0)
    assert channel.received[A].attrs.next_hop == NOWHERE


@pytest.mark.parametrize("with_path_ids", [False, True])
@pytest.mark.parametrize("action", [LimitAction.BLOCK, LimitAction.WARN])
def test_a_receive_limit_counts_only_new_routes(action: LimitAction, with_path_ids: bool) -> None:
    limit = Limit(2, action)
    channel = Rib().channel(receive_limit=limit, with_path_ids=with_path_ids)
    channel.announce([A], route(channel))
    assert (channel.within_limits(0, [A, B, B]), channel.limit_hit) == ([A, B, B], None)
    blocked = int(action is LimitAction.BLOCK)
    assert channel.within_limits(0, [A, B, C]) == [A, B, C][: 3 - blocked]
    assert channel.limit_hit is limit
    assert (channel.stats.imp_updates_received, channel.stats.imp_updates_invalid) == (
        1 + blocked,
        blocked,
    )


def test_routes_over_an_import_limit_are_forgotten() -> None:
    channel, trace = Rib().channel(import_limit=Limit(2, LimitAction.BLOCK)), Recorder()
    path = route(channel)
    channel.trace = trace
    assert channel.announce([A, B, C], path) == 2
    assert trace.take("import_rejected") == [
        ("import_rejected", "ignored [limit]", Afi.IPV4, C, path)
    ]
    channel.import_limit = Limit(1, LimitAction.BLOCK)
    assert channel.announce([C], path) == 0
    assert channel.announce([C, b"\0"], path) == 0
    assert (list(channel.received), channel.stats.imp_updates_ignored) == ([A, B], 4)


def test_a_lowered_limit_is_hit_only_if_it_is_exceeded() -> None:
    for field in ("receive_limit", "import_limit"):
        for count, expected in ((2, None), (1, Limit(1))):
            channel = Rib().channel()
            channel.announce([A, B], route(channel))
            setattr(channel, field, Limit(count))
            channel.check_limits()
            assert channel.limit_hit == expected


@pytest.mark.parametrize("ids_before", [False, True])
@pytest.mark.parametrize("ids_after", [False, True])
@pytest.mark.parametrize("has_rival", [False, True])
def test_stale_routes_stay_until_the_flush_unless_they_are_repeated(
    ids_before: bool, ids_after: bool, has_rival: bool
) -> None:
    rib = Rib()
    channel, rival = rib.channel(with_path_ids=ids_before), rib.channel("rival", neighbor=9)
    rival.announce([A, B, C] if has_rival else [], route(rival))
    channel.announce([A, B, C], route(channel))
    channel.mark_stale()
    channel.with_path_ids = ids_after
    channel.announce([A], route(channel))
    channel.withdraw(0, [C])
    assert [rib.table.find(key, channel, 0).stale for key in (A, B)] == [False, True]
    assert len(channel.stale) == 2
    channel.flush_stale()
    assert (contents(channel), channel.stale) == ({(A, 0)}, {})


def test_a_second_loss_keeps_older_stale_routes_only_if_their_keys_have_the_same_form() -> None:
    for ids_after, expected in ((False, {(A, 0), (B, 0)}), (True, {(B, 0)})):
        channel = Rib().channel()
        channel.announce([A], route(channel))
        channel.mark_stale()
        channel.with_path_ids = ids_after
        channel.announce([B], route(channel))
        channel.mark_stale()
        assert (contents(channel), channel.received) == (expected, {})
        channel.flush_stale()
        assert contents(channel) == set()


def test_long_lived_routes_are_tagged_once_unless_they_forbid_it() -> None:
    channel = Rib().channel(with_path_ids=True)
    for key, community in ((A, 5), (B, LLGR_STALE), (C, NO_LLGR)):
        channel.announce([key], route(channel, path_id=7, communities=words(community)))
    channel.mark_stale()
    channel.mark_long_lived()
    tagged = {key: (path.attrs.communities, path.stale) for key, (path,) in channel.table.items()}
    assert tagged == {A: (words(5, LLGR_STALE), True), B: (words(LLGR_STALE), True)}
    channel.refilter(rejecting(NET_A))
    assert contents(channel) == {(B, 7)}
    channel.flush_stale()
    assert contents(channel) == set()


def test_a_flush_removes_one_slice_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channel_module, "SLICE", 2)
    channel = Rib().channel(with_path_ids=True)
    channel.announce([A, B, C], route(channel, path_id=1))
    channel.mark_stale()
    channel.announce([A, B], route(channel, path_id=2))
    steps = [(channel.flush_some(), channel.routes) for _ in range(4)]
    assert steps == [(True, 3), (True, 2), (False, 0), (False, 0)]


def test_only_unused_path_identifiers_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channel_module, "MIN_TX_IDS", 3)
    rib = Rib()
    Follower(rib)
    channel, other = rib.channel(with_path_ids=True), rib.channel("other")
    channel.announce([A], route(channel, path_id=5))
    other.announce([B], route(other, path_id=6))
    # 5 is in the table, and 77 waits in the exporter.
    assert [channel.tx_path_id(path_id) for path_id in (5, 77, 6, 6)] == [1, 2, 3, 3]
    assert [channel.tx_path_id(path_id) for path_id in (8, 5, 77, 6, 8)] == [4, 1, 2, 5, 4]
    assert [channel.tx_path_id(path_id) for path_id in (9, 8)] == [6, 7]


def test_an_import_filter_that_leaves_the_next_hop_alone_keeps_its_interface() -> None:
    rib, link_local = Rib(Afi.IPV6), parse_address("fe80::9")
    channel = rib.channel(import_filter=Filter((Set(Attr.MED, 5), Accept())))
    hop = rib.resolver.entry(link_local, "eth1")
    channel.announce([A], Path(channel, Attrs(next_hop=link_local), 0.0, hop=hop))
    assert (rib.table.best(A).attrs.med, rib.table.best(A).hop) == (5, hop)
