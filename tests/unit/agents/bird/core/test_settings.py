"""Valid configurations, what a session derives from them, and the negotiation of capabilities."""

from __future__ import annotations

import itertools
from dataclasses import replace

import pytest

from podwire.agents.bird.core.config import (
    AddPaths,
    BfdConfig,
    BgpConfig,
    DirectConfig,
    GracefulRestart,
    KernelConfig,
    Limit,
    NextHopRule,
    SpeakerConfig,
    StaticConfig,
    Timers,
)
from podwire.agents.bird.core.filters.language import REJECT_ALL
from podwire.agents.bird.core.messages.attribute_decoder import DecodeContext
from podwire.agents.bird.core.messages.capabilities import (
    Capabilities,
    LongLived,
    Negotiated,
    Restart,
)
from podwire.agents.bird.core.net import Afi, parse_address
from podwire.agents.bird.core.routes.export import ExportContext
from podwire.agents.bird.core.session import settings
from podwire.agents.bird.core.session.error_wait import ErrorWait
from podwire.agents.bird.core.session.negotiation import local_capabilities, negotiate
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net import addr
from tests.support.bgp.bgp_core import US, Bench, FakeKernel, nic, peer_error
from tests.support.bgp.bgp_restarts import capable
from tests.support.bgp.bgp_speakers import bgp, channel

PLAIN = bgp("x", "10.0.0.9")
ONLY_IPV6 = {"ipv4": None, "ipv6": channel()}
OVER_IPV6 = {"neighbor": addr.parse_address("fd00::9"), **ONLY_IPV6}
ON, OFF = GracefulRestart.ON, GracefulRestart.OFF


@pytest.mark.parametrize(
    ("message", "invalid", "valid"),
    [
        ("Neighbor must be", [{"neighbor": 0}, {"neighbor": addr.V6}], [{"neighbor": 1}]),
        ("Neighbor must be", [{"neighbor": 2**32}], [{"neighbor": 2**32 - 1}]),
        (
            "Local AS",
            [{"local_as": 0}, {"local_as": 2**32}],
            [{"local_as": 1}, {"local_as": 2**32 - 1}],
        ),
        (
            "Remote AS",
            [{"peer_as": 0}, {"peer_as": 2**32}],
            [{"peer_as": 1}, {"peer_as": 2**32 - 1}],
        ),
        ("Only internal", [{"rr_client": True, "peer_as": 1}], [{"rr_client": True}]),
        (
            "Hold time",
            [{"timers": Timers(hold_s=1)}, {"timers": Timers(hold_s=2)}],
            [{"timers": Timers(hold_s=0)}, {"timers": Timers(hold_s=3)}],
        ),
        ("No channel", [{"ipv4": None}], [ONLY_IPV6]),
        ("Password", [{"password": "é" * 40 + "x"}], [{"password": "é" * 40}]),
        (
            "of one family",
            [{"source_address": addr.V6 | 1}, {**OVER_IPV6, "source_address": 1}],
            [
                {"source_address": 2**32 - 1},
                {"source_address": 1, "neighbor": 2**32 - 1},
                {**OVER_IPV6, "source_address": addr.V6 | 1},
            ],
        ),
        (
            "Link-local",
            [{**ONLY_IPV6, "neighbor": addr.parse_address("fe80::9")}],
            [{**ONLY_IPV6, "neighbor": addr.V6 | 1}],
        ),
        (
            "need a next hop address",
            [{**OVER_IPV6, "ipv4": channel()}],
            [{**OVER_IPV6, "ipv4": channel(next_hop_address=b"abcd")}],
        ),
    ],
)
def test_a_protocol_is_rejected_just_outside_each_limit(
    message: str, invalid: list[dict], valid: list[dict]
) -> None:
    for fields in valid:
        assert isinstance(replace(PLAIN, **fields), BgpConfig)
    for fields in invalid:
        with pytest.raises(UsageError, match=message):
            replace(PLAIN, **fields)


def test_a_speaker_needs_a_router_id_and_unique_protocol_names() -> None:
    assert [SpeakerConfig(router_id).router_id for router_id in (1, 2**32 - 1)] == [1, 2**32 - 1]
    for router_id in (0, 2**32):
        with pytest.raises(UsageError, match="Router ID"):
            SpeakerConfig(router_id)
    others = {
        "static": (StaticConfig(),),
        "kernel": KernelConfig(),
        "direct": DirectConfig(),
        "bfd": BfdConfig(),
    }
    for name in ("static1", "kernel1", "direct1", "device1", "bfd1"):
        with pytest.raises(UsageError, match=f"'{name}' is used twice"):
            SpeakerConfig(1, (PLAIN, bgp(name, "10.0.0.8")), **others)


def test_the_ttl_follows_the_number_of_hops() -> None:
    for changes, expected in [
        ({"multihop": 0}, (64, 0)),
        ({"multihop": 0, "peer_as": 1}, (1, 0)),
        ({"multihop": 5, "peer_as": 1}, (5, 0)),
        ({"multihop": 0, "ttl_security": True}, (255, 255)),
        ({"multihop": 5, "ttl_security": True}, (255, 251)),
    ]:
        assert settings.ttl(replace(PLAIN, **changes)) == expected


def test_a_channel_takes_its_settings_from_the_protocol() -> None:
    limits = {"receive_limit": Limit(1), "import_limit": Limit(2)}
    options = {"med_metric": True, "path_metric": False, "prefer_older": True}
    bench = Bench(ipv4=channel(preference=7, **limits), peer_as=1, **options)
    created = bench.establish(router_id=5).peer.exchange.channels[Afi.IPV4]
    expected = limits | options | {"preference": 7, "external": True, "router_id": 5}
    assert {field: getattr(created, field) for field in expected} == expected
    assert (created.neighbor, created.cluster_id) == (PLAIN.neighbor, 0)


def test_the_cluster_is_the_configured_one_or_the_router_id() -> None:
    speaker = Bench().speaker
    for changes, checked, reflected in [
        ({}, US, 0),
        ({"rr_client": True}, US, US),
        ({"rr_cluster_id": 7}, 7, 0),
        ({"rr_client": True, "rr_cluster_id": 7}, 7, 7),
    ]:
        config = replace(PLAIN, allow_local_as=2, **changes)
        assert settings.loop_checks(config, speaker) == (64512, 2, US, checked)
        assert settings.make_channel(config, speaker, Afi.IPV4).cluster_id == reflected


def test_the_decoder_learns_the_own_address_and_what_the_peer_may_send() -> None:
    speaker = Bench().speaker
    plain = DecodeContext(internal=True, own_address=parse_address("10.0.0.1"))
    assert settings.decode_context(PLAIN, speaker, as4=True) == plain
    config = bgp("x", "127.0.0.9", peer_as=7, enforce_first_as=True, source_address=5, **ONLY_IPV6)
    assert settings.decode_context(config, speaker, as4=False) == DecodeContext(
        as4=False, loopback=True, own_address=b"\0\0\0\5", enforce_first_as=7, preference=0
    )


def test_the_own_next_hop_depends_on_the_family_and_the_distance_of_the_neighbor() -> None:
    def context(afi: Afi, **changes: object) -> ExportContext:
        kernel = FakeKernel(nic("eth0", "10.0.0.1/24", "fe80::1/64", "fd00::1/64"))
        bench = Bench(kernel=kernel, **changes).establish(capable(families=(1, 2)))
        return bench.peer.exchange.exporters[afi].context

    ipv4, ipv6, link_local = map(parse_address, ("10.0.0.1", "fd00::1", "fe80::1"))
    distant = ExportContext(True, 64512, True, 4096, ipv4, cluster_id=US)
    assert context(Afi.IPV4) == distant
    on_link = distant._replace(single_hop_dev="eth0", neighbor=parse_address("10.0.0.9"))
    assert context(Afi.IPV4, multihop=0) == on_link
    assert context(Afi.IPV4, ipv4=channel(next_hop_address=b"abcd")).next_hop == b"abcd"
    assert context(Afi.IPV6, **ONLY_IPV6).next_hop == bytes(10) + b"\xff\xff" + ipv4
    assert context(Afi.IPV6, neighbor="fd00::9", **ONLY_IPV6).next_hop == ipv6
    assert (
        context(Afi.IPV6, neighbor="fd00::9", multihop=0, **ONLY_IPV6).next_hop == ipv6 + link_local
    )


def test_only_some_settings_can_change_during_a_session() -> None:
    def needs_new_session(**changes: object) -> bool:
        return settings.fixed_settings(replace(PLAIN, **changes)) != settings.fixed_settings(PLAIN)

    limits = dict.fromkeys(["receive_limit", "import_limit", "export_limit"], Limit(1))
    filters = {"import_filter": REJECT_ALL, "export_filter": REJECT_ALL}
    assert not needs_new_session(
        description="new",
        shutdown_message="bye",
        disabled=True,
        timers=Timers(connect_retry_s=1.0),
        ipv4=channel(next_hop=NextHopRule.SELF, keep_filtered=True, **filters, **limits),
    )
    for timers in (Timers(hold_s=9), Timers(keepalive_s=9)):
        assert needs_new_session(timers=timers)
    assert needs_new_session(ipv4=channel(preference=9))
    assert needs_new_session(ipv6=channel())


def test_the_announced_capabilities_follow_the_configuration() -> None:
    assert local_capabilities(replace(PLAIN, capabilities=False)) == Capabilities()
    assert local_capabilities(PLAIN) == capable(restart=Restart(), long_lived=LongLived())
    least = replace(PLAIN, graceful_restart=OFF, long_lived=OFF, route_refresh=False, as4=False)
    assert local_capabilities(least) == Capabilities(families=(1,))
    most = replace(
        PLAIN,
        ipv4=channel(add_paths=AddPaths.RX),
        ipv6=channel(add_paths=AddPaths.TX),
        graceful_restart=ON,
        long_lived=ON,
        extended_messages=True,
    )
    assert local_capabilities(most, restarting=True, preserved=(Afi.IPV6,)) == capable(
        families=(1, 2),
        extended_message=True,
        add_path=((1, 1), (2, 2)),
        restart=Restart(120, restarting=True, families=((1, False), (2, True))),
        long_lived=LongLived(((1, False, 3600), (2, True, 3600))),
    )


def test_a_feature_is_used_only_if_both_sides_announce_it() -> None:
    restart, long_lived = Restart(notification=True), LongLived()
    full = capable(extended_message=True, restart=restart, long_lived=long_lived)
    agreed = negotiate(PLAIN, full, full, 90)
    assert agreed == Negotiated(
        families=(Afi.IPV4,),
        as4=True,
        route_refresh=True,
        enhanced_refresh=True,
        extended_message=True,
        add_path_rx=(),
        add_path_tx=(),
        hold_s=90,
        keepalive_s=30,
        peer_restart=restart,
        peer_long_lived=long_lived,
        notification_restart=True,
    )
    for missing, lost in [
        ({"as4": None}, {"as4": False}),
        ({"route_refresh": False}, {"route_refresh": False, "enhanced_refresh": False}),
        ({"enhanced_refresh": False}, {"enhanced_refresh": False}),
        ({"extended_message": False}, {"extended_message": False}),
        ({"restart": None}, {"peer_restart": None, "notification_restart": False}),
        ({"long_lived": None}, {"peer_long_lived": None}),
    ]:
        for ours, theirs in itertools.permutations([full, replace(full, **missing)]):
            assert negotiate(PLAIN, ours, theirs, 90) == replace(agreed, **lost)
    for ours, theirs in itertools.permutations([full, replace(full, restart=Restart())]):
        assert not negotiate(PLAIN, ours, theirs, 90).notification_restart


def test_paths_flow_from_a_side_that_sends_to_one_that_receives() -> None:
    modes = {(): "", ((1, 1),): "receive", ((1, 2),): "send", ((1, 3),): "receive send"}
    for ours, theirs in itertools.product(modes, repeat=2):
        agreed = negotiate(PLAIN, capable(add_path=ours), capable(add_path=theirs), 90)
        assert bool(agreed.add_path_rx) == ("receive" in modes[ours] and "send" in modes[theirs])
        assert bool(agreed.add_path_tx) == ("send" in modes[ours] and "receive" in modes[theirs])


def test_a_session_needs_a_common_family_and_no_family_means_ipv4() -> None:
    dual = replace(PLAIN, ipv6=channel())
    assert negotiate(dual, Capabilities(), Capabilities(), 90).families == (Afi.IPV4,)
    assert negotiate(dual, Capabilities(), capable(families=(2,)), 90).families == (Afi.IPV6,)
    error = peer_error(negotiate, PLAIN, capable(), capable(families=(2,)), 90)
    assert error == (2, 7, bytes.fromhex("0104 00010001"))


def test_the_keepalive_time_shrinks_with_the_hold_time() -> None:
    for our_hold, our_keepalive, their_hold, expected in [
        (30, None, 90, (30, 10)),
        (90, 20, 45, (45, 10)),
        (90, 1, 3, (3, 1)),
        (90, None, 0, (0, 0)),
        (0, 20, 90, (0, 0)),
    ]:
        config = replace(PLAIN, timers=Timers(hold_s=our_hold, keepalive_s=our_keepalive))
        agreed = negotiate(config, capable(), capable(), their_hold)
        assert (agreed.hold_s, agreed.keepalive_s) == expected


def test_the_error_wait_doubles_until_errors_are_forgotten() -> None:
    timers, wait = Timers(error_wait_min_s=5, error_wait_max_s=15, error_forget_s=100), ErrorWait()
    for now, delay_s in {1000: 5, 1099: 10, 1198: 15, 1298: 5}.items():
        wait.failed(timers, now)
        assert wait.delay_s == delay_s
