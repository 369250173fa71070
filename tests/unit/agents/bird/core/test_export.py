"""Which routes a peer gets, with which attributes, and in which messages."""

from __future__ import annotations

import random

import pytest

from podwire.agents.bird.core.config import ChannelConfig, Dest, Limit, LimitAction, NextHopRule
from podwire.agents.bird.core.filters.evaluation import FRESH_MED, FRESH_NEXT_HOP, FilterVerdict
from podwire.agents.bird.core.filters.language import ACCEPT_ALL, REJECT_ALL, Source
from podwire.agents.bird.core.messages import attributes
from podwire.agents.bird.core.messages.attribute_decoder import DecodeContext, decode
from podwire.agents.bird.core.messages.attributes import Attrs
from podwire.agents.bird.core.messages.message import ROUTE_REFRESH, UPDATE, message
from podwire.agents.bird.core.messages.update import split_update
from podwire.agents.bird.core.net import Afi, parse_address
from podwire.agents.bird.core.path import NextHop, Path
from podwire.agents.bird.core.routes import adj_rib_out, filter_cache
from podwire.agents.bird.core.routes.adj_rib_out import BgpExporter
from podwire.agents.bird.core.routes.channel import Stats
from podwire.agents.bird.core.routes.export import ExportContext, exported_attributes, may_export
from tests.support.bgp.bgp_core import (
    NET_A,
    NET_C,
    A,
    B,
    C,
    Recorder,
    Rib,
    rejecting,
    route,
    sequence,
    split_messages,
    words,
)

OURS, PEER, THIRD = (parse_address(f"10.0.0.{host}") for host in (1, 9, 3))
IBGP = ExportContext(internal=True, local_as=64512, as4=True, limit=4096, next_hop=OURS)
EBGP = IBGP._replace(internal=False)
ON_LINK = EBGP._replace(single_hop_dev="eth0", neighbor=PEER)
BEGIN, END = message(ROUTE_REFRESH, b"BoRR"), message(ROUTE_REFRESH, b"EoRR")


def exported(path: Path, context: ExportContext, *, fresh: int = 0, **config: object) -> Attrs:
    verdict = FilterVerdict(True, path.attrs, fresh)
    return exported_attributes(verdict, path, context, ChannelConfig(**config))


class Sender:
    """An exporter to one peer, and an external ``source`` of routes."""

    def __init__(self, context=IBGP, *, add_path: bool = False, **config: object) -> None:
        self.rib = Rib()
        self.source = self.rib.channel("source", external=True)
        self.wakeups = 0
        self._pieces: list[bytes] = []
        self._key_size = 8 if add_path else 4
        self.exporter = BgpExporter(
            self.rib.channel(),
            ChannelConfig(**({"export_filter": ACCEPT_ALL} | config)),
            context,
            add_path=add_path,
            send=self._pieces.extend,
            on_change=self._wake,
        )
        self.stats = self.exporter.channel.stats

    def _wake(self) -> None:
        self.wakeups += 1

    def attach(self) -> Sender:
        self.rib.table.exporters.append(self.exporter)
        return self

    def announce(self, *keys: bytes, med: int = 0) -> Path:
        path = route(self.source, med=med)
        self.source.announce(keys, path)
        return path

    def take(self) -> list:
        """Return each UPDATE as (keys, MED), or (keys, None) for a withdrawal; others as bodies."""
        self.exporter.pack_updates()
        messages = []
        for kind, body in split_messages(b"".join(self._pieces)):
            if kind != UPDATE:
                messages.append(body)
                continue
            withdrawn, block, nlri = split_update(body)
            prefixes, size = withdrawn + nlri, self._key_size
            keys = [prefixes[at : at + size] for at in range(0, len(prefixes), size)]
            messages.append((keys, decode(block, DecodeContext(internal=True)).attrs.med))
        self._pieces.clear()
        return messages

    def finish(self) -> list:
        for _ in range(20):
            if not self.exporter.busy:
                return self.take()
            self.exporter.work()
        raise AssertionError("the exporter never finishes")


def test_an_internal_route_reaches_internal_peers_only_from_or_to_a_client() -> None:
    rib = Rib()
    peer = rib.channel()
    sources = {
        "internal": rib.channel(),
        "client": rib.channel(cluster_id=1),
        "external": rib.channel(external=True),
        "static": rib.channel(source=Source.STATIC),
        "itself": peer,
    }
    for context, blocked in [
        (IBGP, ["internal", "itself"]),
        (IBGP._replace(rr_client=True), ["itself"]),
        (EBGP, ["itself"]),
    ]:
        allowed = {name: may_export(route(each), peer, context) for name, each in sources.items()}
        assert [name for name in sources if not allowed[name]] == blocked
    assert [name for name in sources if sources[name].is_ibgp_nonclient] == ["internal", "itself"]


def test_well_known_communities_limit_the_peers_of_a_route() -> None:
    contexts = (IBGP, EBGP, EBGP._replace(long_lived=True))
    source, peer = Rib().channel(external=True), Rib().channel()
    for community, expected in {
        5: [True, True, True],
        attributes.NO_ADVERTISE: [False, False, False],
        attributes.NO_EXPORT: [True, False, False],
        attributes.NO_EXPORT_SUBCONFED: [True, False, False],
        attributes.LLGR_STALE: [False, False, True],
    }.items():
        path = route(source, communities=words(community))
        assert [may_export(path, peer, context) for context in contexts] == expected


def test_a_reflector_adds_the_originator_once_and_prepends_its_cluster() -> None:
    client = Rib().channel(router_id=7, cluster_id=8)
    first = exported(route(client), IBGP._replace(default_local_pref=150))
    assert first == Attrs(
        0, b"", OURS, local_pref=150, originator_id=7, cluster_list=words(8), preference=0
    )
    reflected = route(client, originator_id=5, cluster_list=words(6), local_pref=0)
    again = exported(reflected, IBGP._replace(rr_client=True, cluster_id=9))
    assert (again.originator_id, again.cluster_list, again.local_pref) == (5, words(9, 6), 0)
    for source in (Rib().channel(external=True), Rib().channel(source=Source.STATIC)):
        assert exported(route(source), IBGP) == Attrs(0, b"", OURS, local_pref=100, preference=0)


def test_internal_and_intransitive_attributes_stop_at_the_border_of_the_as() -> None:
    transitive, intransitive = words(0x00020001, 0x40404040), words(0x40020001, 2)
    kept = {
        "origin": 2,
        "atomic_aggregate": True,
        "aggregator": words(1, 2),
        "communities": words(3),
        "large_communities": words(4, 5, 6),
        "unknown": ((0xE0, 99, b""),),
    }
    path = route(
        Rib().channel(),
        as_path=sequence(1),
        med=5,
        local_pref=7,
        originator_id=8,
        cluster_list=words(9),
        ext_communities=transitive + intransitive + transitive,
        **kept,
    )
    expected = Attrs(
        as_path=sequence(64512, 1),
        next_hop=OURS,
        ext_communities=transitive * 2,
        preference=0,
        **kept,
    )
    assert exported(path, EBGP) == exported(path, EBGP, fresh=FRESH_NEXT_HOP) == expected
    assert exported(path, EBGP, fresh=FRESH_MED) == expected._replace(med=5)
    route_server = EBGP._replace(rs_client=True)
    assert exported(path, route_server) == expected._replace(med=5, as_path=sequence(1))


def test_the_graceful_shutdown_community_is_added_once() -> None:
    context, tagged = IBGP._replace(graceful_shutdown=True), words(5, attributes.GRACEFUL_SHUTDOWN)
    for communities in (words(5), tagged):
        assert (
            exported(route(Rib().channel(), communities=communities), context).communities == tagged
        )


def test_a_received_next_hop_is_kept_where_the_peer_can_use_it() -> None:
    rib = Rib()
    rib.connect("10.0.0.0/24")
    path = route(rib.channel(), next_hop=THIRD)
    for context in (IBGP, ON_LINK, EBGP._replace(rs_client=True)):
        assert exported(path, context).next_hop == THIRD
        assert exported(path, context, next_hop=NextHopRule.SELF).next_hop == OURS
    for context in (
        EBGP,
        ON_LINK._replace(single_hop_dev="eth1"),
        ON_LINK._replace(neighbor=THIRD),
    ):
        assert exported(path, context).next_hop == OURS
        assert exported(path, context, fresh=FRESH_MED).next_hop == OURS
        assert exported(path, context, fresh=FRESH_NEXT_HOP).next_hop == THIRD
        assert exported(path, context, next_hop=NextHopRule.KEEP).next_hop == THIRD
    assert exported(route(Rib().channel(), next_hop=THIRD), ON_LINK).next_hop == OURS


def test_the_single_gateway_of_a_local_route_becomes_its_next_hop() -> None:
    def next_hop(context: ExportContext, *gateways: bytes, dev: str = "eth0") -> bytes:
        nexthops = tuple(NextHop(gateway, dev) for gateway in gateways)
        static = Rib().channel(source=Source.STATIC)
        path = Path(static, Attrs(), 0.0, dest=Dest.UNICAST, nexthops=nexthops)
        return exported(path, context).next_hop

    assert next_hop(IBGP, THIRD) == next_hop(ON_LINK, THIRD) == THIRD
    assert next_hop(EBGP, THIRD) == next_hop(EBGP, THIRD, dev="") == next_hop(ON_LINK, PEER) == OURS
    assert next_hop(IBGP, b"") == next_hop(IBGP, THIRD, PEER) == OURS
    assert next_hop(IBGP, parse_address("fe80::3")) == OURS


def test_a_link_local_next_hop_does_not_leave_its_link() -> None:
    ours, third, link_local = map(parse_address, ("fd00::1", "fd00::3", "fe80::3"))
    rib, context = Rib(Afi.IPV6), IBGP._replace(next_hop=ours)
    rib.connect("fd00::/64")
    path = route(rib.channel(), next_hop=third + link_local)
    on_link = context._replace(single_hop_dev="eth0")
    assert exported(path, context).next_hop == third
    assert exported(path, on_link).next_hop == third + link_local
    assert exported(path, on_link._replace(internal=False, neighbor=third)).next_hop == ours
    assert exported(route(rib.channel(), next_hop=link_local), context).next_hop == ours
    # A next hop of the other family is of no use.
    assert exported(path, IBGP).next_hop == OURS


@pytest.mark.parametrize("add_path", [False, True])
def test_the_peer_ends_up_with_the_exportable_routes_after_any_history(
    add_path: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(adj_rib_out, "FEED_SLICE", 2)
    rng = random.Random(2)
    sender = Sender(add_path=add_path, export_filter=rejecting(NET_C)).attach()
    rib, exporter = sender.rib, sender.exporter
    picky = rib.channel("picky", external=True, neighbor=1, import_filter=rejecting(NET_A))
    internal = rib.channel("internal", neighbor=2)
    channels = [sender.source, picky, internal]
    at_peer: dict[bytes, int] = {}
    for _ in range(120):
        for _ in range(rng.randrange(1, 6)):
            channel, keys = rng.choice(channels), rng.sample([A, B, C], rng.randrange(1, 4))
            step = rng.choice(["announce"] * 3 + ["withdraw"] * 2 + ["pause", "feed", "work"])
            if step == "announce":
                channel.announce(keys, route(channel, med=rng.randrange(3)))
            elif step == "withdraw":
                channel.withdraw(0, keys)
            elif step == "pause":
                setattr(exporter, rng.choice(["congested", "held"]), True)
            elif step == "feed":
                exporter.start_feed(forced=rng.random() < 0.5)
            else:
                exporter.work()
        exporter.congested = exporter.held = False
        for keys, med in sender.finish():
            for key in keys:
                if med is None:
                    del at_peer[key]
                else:
                    at_peer[key] = med
        expected = {}
        for key in (A, B):
            for path in rib.table.paths(key)[: None if add_path else 1]:
                if path.channel is not internal:
                    head = words(path.channel.tx_path_id(0)) if add_path else b""
                    expected[head + key] = path.attrs.med
        assert at_peer == expected
        assert set(exporter.sent) == set(expected)


def test_equal_attributes_share_a_message_and_an_unchanged_route_is_not_repeated() -> None:
    sender = Sender().attach()
    sender.announce(A, med=1)
    sender.announce(B, med=2)
    sender.announce(C, med=1)
    assert (sender.take(), sender.wakeups) == ([([A, C], 1), ([B], 2)], 3)
    sender.exporter.best_changed([A], route(sender.source, med=1))
    assert (sender.take(), sender.wakeups) == ([], 3)
    sender.exporter.best_changed([A, B], route(sender.source, med=1))
    sender.source.withdraw(0, [A, C])
    assert (sender.take(), sender.wakeups) == ([([B], 1), ([A, C], None)], 5)


@pytest.mark.parametrize("flag", ["congested", "held"])
@pytest.mark.parametrize("add_path", [False, True])
def test_a_paused_exporter_sends_only_the_last_state_later(flag: str, add_path: bool) -> None:
    sender = Sender(add_path=add_path).attach()
    exporter = sender.exporter
    setattr(exporter, flag, True)
    sender.announce(A, med=1)
    sender.announce(A, med=2)
    exporter.work()
    assert (sender.take(), exporter.busy, sender.wakeups) == ([], False, 2)
    assert list(exporter.path_ids_waiting(sender.source)) == ([0] if add_path else [])
    setattr(exporter, flag, False)
    assert sender.finish() == [([words(1) + A if add_path else A], 2)]


def test_a_feed_goes_in_slices_between_its_markers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(adj_rib_out, "FEED_SLICE", 2)
    sender, trace = Sender(), Recorder()
    exporter = sender.exporter
    sender.announce(A, B, C)
    exporter.set_trace(trace)
    exporter.start_feed(forced=False, before=BEGIN, after=END)
    assert (sender.take(), sender.wakeups, trace.take()) == ([b"BoRR"], 1, [("feeding",)])
    exporter.work()
    assert (sender.take(), trace.take("fed")) == ([([A, B], 0)], [])
    exporter.work()
    assert (sender.take(), trace.take("fed")) == ([([C], 0), b"EoRR"], [("fed", Afi.IPV4)])
    assert not exporter.busy


def test_only_a_forced_feed_repeats_routes_and_a_plain_one_withdraws_vanished_ones() -> None:
    sender = Sender()
    exporter = sender.exporter
    sender.announce(A, B)
    exporter.start_feed(forced=False)
    assert sender.finish() == [([A, B], 0)]
    sender.source.withdraw(0, [B])
    exporter.start_feed(forced=False)
    assert sender.finish() == [([B], None)]
    exporter.start_feed(forced=True)
    exporter.start_feed(forced=False)
    assert sender.finish() == [([A], 0)]
    exporter.start_feed(forced=False)
    assert sender.finish() == []
    exporter.start_feed(forced=False)
    exporter.repeat(b"", b"")
    assert sender.finish() == [([A], 0)]


def test_a_refresh_during_a_refresh_restarts_it_between_the_same_markers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(adj_rib_out, "FEED_SLICE", 2)
    sender = Sender().attach()
    sender.announce(A, B, C)
    sender.exporter.repeat(BEGIN, END)
    sender.exporter.repeat(BEGIN, END)
    assert sender.take() == [([A, B, C], 0), b"BoRR"]
    sender.exporter.work()
    sender.exporter.repeat(BEGIN, END)
    assert sender.finish() == [([A, B], 0), ([A, B], 0), ([C], 0), b"EoRR"]


@pytest.mark.parametrize("action", [LimitAction.BLOCK, LimitAction.WARN])
def test_an_export_limit_blocks_only_new_routes(action: LimitAction) -> None:
    sender = Sender(export_limit=Limit(2, action)).attach()
    exporter = sender.exporter
    sender.announce(A)
    sender.announce(A, B, med=1)
    exporter.check_limit()
    assert (sender.take()[-1], exporter.limit_hit) == (([A, B], 1), False)
    sender.source.withdraw(0, [B])
    sender.announce(A, B, C, med=2)
    passed = [A, B] if action is LimitAction.BLOCK else [A, B, C]
    assert (sender.take()[-1], exporter.limit_hit) == ((passed, 2), True)
    exporter.check_limit()
    assert exporter.limit_hit == (action is LimitAction.WARN)
    sender.announce(b"\x18\x0b\0\0")
    assert bool(sender.take()) == (action is LimitAction.WARN)


def test_routes_that_fit_into_no_message_are_withdrawn_and_counted() -> None:
    sender = Sender(IBGP._replace(limit=50)).attach()
    sender.announce(A, B)
    assert (sender.take(), sender.exporter.unsendable) == ([([A, B], None)], 2)


@pytest.mark.parametrize("add_path", [False, True])
def test_each_outcome_of_an_export_is_counted_and_traced(add_path: bool) -> None:
    sender, trace = Sender(add_path=add_path, export_filter=rejecting(NET_C)).attach(), Recorder()
    earlier = sender.announce(A, B)
    sender.exporter.set_trace(trace)
    later = sender.announce(B, C, med=1)
    sender.source.withdraw(0, [A, C])
    internal = sender.rib.channel("internal")
    unexportable = route(internal)
    internal.announce([A], unexportable)
    assert trace.take() == [
        ("exported", "replaced", Afi.IPV4, B, later, False),
        ("export_rejected", "filtered out", Afi.IPV4, C, later, False),
        ("exported", "removed", Afi.IPV4, A, earlier),
        ("export_rejected", "rejected by protocol", Afi.IPV4, A, unexportable, False),
    ]
    sender.exporter.set_trace(None)
    assert sender.stats == Stats(
        exp_updates_received=5,
        exp_updates_accepted=3,
        exp_updates_filtered=1,
        exp_updates_rejected=1,
        exp_withdraws_received=2,
        exp_withdraws_accepted=1,
    )
    sender.announce(A, med=2)
    assert trace.take() == []


def test_a_filter_that_ignores_the_network_decides_for_all_routes_of_a_message() -> None:
    sender = Sender(export_filter=REJECT_ALL).attach()
    sender.announce(A, B)
    assert (sender.take(), sender.stats.exp_updates_filtered) == ([], 2)


@pytest.mark.parametrize("other_source", [Source.STATIC, Source.BGP])
def test_skipped_routes_of_internal_peers_are_counted_as_rejected(other_source: Source) -> None:
    sender = Sender(add_path=True)
    internal = sender.rib.channel("internal")
    other = sender.rib.channel("other", other_source, external=True)
    internal.announce([A, B, C], route(internal))
    sender.exporter.count_skipped()
    assert sender.stats == Stats(exp_updates_received=3, exp_updates_rejected=3)
    other.announce([C], route(other, med=4, preference=50))
    sender.exporter.start_feed(forced=False)
    assert sender.finish() == [([words(2) + C], 4)]
    internal.withdraw(0, [A, B])
    sender.exporter.count_skipped()
    sender.exporter.count_skipped()
    assert sender.stats == Stats(
        exp_updates_received=7,
        exp_updates_rejected=6,
        exp_updates_accepted=1,
        exp_withdraws_received=2,
    )


def test_only_an_untraced_internal_nonclient_with_add_path_skips_routes() -> None:
    exporter = Sender(add_path=True).exporter
    assert exporter.skips_nonclients
    exporter.set_trace(Recorder())
    others = [
        Sender(),
        Sender(EBGP, add_path=True),
        Sender(IBGP._replace(rr_client=True), add_path=True),
    ]
    assert not any(each.skips_nonclients for each in [exporter, *(s.exporter for s in others)])


def test_a_late_listener_learns_which_of_several_paths_is_withdrawn() -> None:
    sender, trace = Sender(add_path=True).attach(), Recorder()
    other = sender.rib.channel("other", external=True)
    withdrawn = sender.announce(A)
    other.announce([A], route(other, med=9))
    sender.exporter.set_trace(trace)
    sender.source.withdraw(0, [A])
    assert trace.take() == [("exported", "removed", Afi.IPV4, A, withdrawn)]


def test_a_changed_path_is_exported_as_the_table_has_it_for_each_network() -> None:
    sender = Sender(add_path=True).attach()
    path = sender.announce(A, B, C)
    sender.take()
    sender.rib.table.exporters.clear()
    sender.announce(B, med=2)
    sender.source.withdraw(0, [C])
    sender.exporter.path_changed([A, B, C], sender.source, 0, path)
    assert sender.take() == [([words(1) + B], 2), ([words(1) + C], None)]


def test_a_feed_is_traced_as_complete_only_after_its_work_unless_it_has_none() -> None:
    for keys, after, is_empty in [([], b"", True), ([A], b"", False), ([], END, False)]:
        sender, trace = Sender(), Recorder()
        sender.announce(*keys)
        sender.exporter.set_trace(trace)
        sender.exporter.start_feed(forced=False, after=after)
        assert bool(trace.take("fed")) == is_empty
        sender.finish()
        assert bool(trace.take("fed")) != is_empty


def test_a_full_filter_cache_starts_over(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(filter_cache, "MAX_RESULTS", 2)
    cache, path = filter_cache.FilterCache(), route(Rib().channel())
    first, _, cached, _, evicted = (
        cache.of(ACCEPT_ALL, path, Afi.IPV4, key) for key in (A, B, A, C, A)
    )
    assert (cached is first, evicted is first) == (True, False)
