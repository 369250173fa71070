"""The speaker as a whole: reconfiguration, its own restart, its schedule and its snapshots."""

from __future__ import annotations

from dataclasses import dataclass, replace

import pytest

from podwire.agents.bird.core import snapshot
from podwire.agents.bird.core.config import (
    AddPaths,
    BfdConfig,
    Dest,
    DeviceConfig,
    DirectConfig,
    GracefulRestart,
    KernelConfig,
    Limit,
)
from podwire.agents.bird.core.events import HangUp, PeerListChanged, ProtocolLogged
from podwire.agents.bird.core.filters.language import ACCEPT_ALL, REJECT_ALL, Source
from podwire.agents.bird.core.messages.capabilities import Restart
from podwire.agents.bird.core.messages.message import NOTIFICATION, UPDATE, Open, message
from podwire.agents.bird.core.net import Afi, Net, parse_address
from podwire.agents.bird.core.path import NextHop
from podwire.agents.bird.core.schedule import PeerSchedule
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.core.states import ProtoState, State
from tests.support.bgp.bgp_core import (
    NEIGHBOR,
    NET_A,
    NET_B,
    US,
    A,
    B,
    Bench,
    FakeKernel,
    FixedRandom,
    Rib,
    kernel_route,
    nic,
    rejecting,
    route,
)
from tests.support.bgp.bgp_restarts import INSIDE, capable
from tests.support.bgp.bgp_speakers import FAST, bgp, channel, speaker_config
from tests.support.bgp.bgp_updates import update

OWN = Net.parse("10.1.0.0/24")
WRITING = KernelConfig(export_filter=ACCEPT_ALL)
LOCAL = {"routes": [str(OWN)], "kernel": WRITING, "direct": DirectConfig()}
ON = GracefulRestart.ON


def test_a_changed_protocol_is_replaced_only_after_the_old_one_is_flushed() -> None:
    bench = Bench().establish()
    bench.announce(A)
    speaker, old = bench.speaker, bench.peer
    bench.events()
    speaker.configure(speaker_config("10.0.0.1", [bgp("x", "10.0.0.9", multihop=2)]), now=105)
    new = speaker.peers["x"]
    assert (old.proto_state, new.proto_state) == (ProtoState.FLUSH, ProtoState.DOWN)
    assert bench.sent()[-1] == (NOTIFICATION, b"\x06\x06")
    assert (old.proto_state, new.proto_state, bench.keys()) == (
        ProtoState.DOWN,
        ProtoState.START,
        [],
    )
    assert (speaker.peers_at(NEIGHBOR), speaker.get_timer()) == ([new], 101)
    assert (speaker.configured_at, bench.events(PeerListChanged)) == (105, [PeerListChanged()])


def test_a_removed_protocol_is_deconfigured_and_its_address_becomes_unknown() -> None:
    bench = Bench(password="secret").establish()
    speaker = bench.speaker
    assert (speaker.has_neighbor(NEIGHBOR), speaker.protected) == (True, {"x": bench.peer})
    speaker.configure(speaker_config("10.0.0.1", [bgp("y", "10.0.0.8")]), now=100)
    assert speaker.peers["y"].state is State.ACTIVE
    assert bench.sent()[-1] == (NOTIFICATION, b"\x06\x03")
    assert (speaker.has_neighbor(NEIGHBOR), speaker.protected, bench.accept()) == (False, {}, None)
    assert bench.events(ProtocolLogged) == [
        ProtocolLogged("", "Unexpected connect from unknown address")
    ]


def test_a_new_router_id_restarts_every_protocol() -> None:
    bench = Bench(ttl_security=True).establish()
    bench.speaker.configure(replace(bench.speaker.config, router_id=7), now=100)
    assert bench.sent()[-1] == (NOTIFICATION, b"\x06\x06")
    assert Open.parse(bench.sent(bench.accept())[0][1]).router_id == 7
    assert bench.speaker.protected == {"x": bench.speaker.peers["x"]}


def test_the_configuration_disables_and_enables_a_protocol_only_when_that_flag_changes() -> None:
    bench = Bench().establish()
    peer = bench.peer
    bench.reconfigure(disabled=True)
    assert (bench.sent()[-1], peer.proto_state) == ((NOTIFICATION, b"\x06\x02"), ProtoState.DOWN)
    bench.reconfigure(description="still disabled")
    assert not peer.enabled
    bench.speaker.enable("x", now=100)
    bench.reconfigure(description="enabled by hand")
    assert peer.enabled
    bench.speaker.disable("x", now=100)
    bench.reconfigure(disabled=False)
    assert (bench.peer, peer.state) == (peer, State.ACTIVE)
    bench.speaker.disable("x", now=100)
    bench.reconfigure(description="disabled by hand")
    assert not peer.enabled


def test_new_filters_apply_without_a_new_session() -> None:
    bench = Bench(daemon={"routes": [str(OWN)]}).establish()
    bench.announce(A, B)
    bench.sent()
    bench.reconfigure(ipv4=channel(import_filter=rejecting(NET_A)))
    assert (bench.keys(), bench.sent()) == ([OWN.key, B], [])
    bench.reconfigure(ipv4=channel(export_filter=rejecting(NET_B)))
    assert bench.sent() == []
    bench.reconfigure(ipv4=channel(export_filter=REJECT_ALL))
    assert (bench.keys(), bench.sent()) == ([OWN.key, A, B], [(UPDATE, update(b"", b"", OWN.key))])


def test_the_first_enabled_protocol_of_an_address_gets_its_connection() -> None:
    first, second = (bgp(name, "10.0.0.9", passive=True) for name in ("first", "second"))
    speaker = Speaker(speaker_config("10.0.0.1", [second]), FixedRandom(), now=0)
    speaker.configure(speaker_config("10.0.0.1", [first, second]), now=0)
    assert list(speaker.peers) == ["first", "second"]
    speaker.accepted(NEIGHBOR, now=0)
    assert [peer.state for peer in speaker.peers.values()] == [State.OPEN_SENT, State.IDLE]
    speaker.disable("first", now=0)
    speaker.accepted(NEIGHBOR, now=0)
    assert [peer.state for peer in speaker.peers.values()] == [State.IDLE, State.OPEN_SENT]


def test_finishing_the_inputs_does_a_first_slice_of_their_work() -> None:
    bench = Bench().establish()
    bench.announce(A)
    bench.speaker.receive_data(bench.number, message(NOTIFICATION, b"\x06\x02"), now=100)
    bench.speaker.finish_inputs(now=100)
    assert bench.keys() == []


def test_a_recovering_speaker_changes_nothing_until_every_end_of_rib() -> None:
    kernel = FakeKernel()
    kernel.table = [kernel_route(NET_B)]
    daemon = LOCAL | {"kernel": replace(WRITING, persist=True, graceful_restart=True)}
    bench = Bench(kernel=kernel, recover=True, daemon=daemon, graceful_restart=ON, ipv6=channel())
    assert snapshot.status(bench.speaker, now=130).recovering == (1, 210, 240)
    opened, _keepalive = bench.establish(capable(families=(1, 2))).sent()
    restart = Restart(120, restarting=True, families=((1, True), (2, False)))
    assert Open.parse(opened[1]).capabilities.restart == restart
    bench.send(UPDATE, bytes(4))
    assert (bench.sent(), kernel.table) == ([], [kernel_route(NET_B)])
    assert snapshot.protocols(bench.speaker, now=100)[-1].state == "wait"
    bench.send(UPDATE, bytes.fromhex("0000 0006 800f03 000201"))
    bench.wait(0)
    assert bench.events(ProtocolLogged) == [ProtocolLogged("", "Graceful restart done")]
    # One UPDATE with the local routes, and an End-of-RIB for each family.
    assert (len(bench.sent()), kernel.table) == (3, [kernel_route(OWN)])
    assert (bench.speaker.preserved, bench.speaker.awaited_peers()) == ((), [])


def test_forwarding_counts_as_preserved_only_with_persist_and_graceful_restart() -> None:
    for config in (None, KernelConfig(persist=True), KernelConfig(graceful_restart=True)):
        assert (
            Bench(kernel=FakeKernel(), recover=True, daemon={"kernel": config}).speaker.preserved
            == ()
        )


def test_recovery_waits_for_a_limited_time_and_only_for_peers_that_send_end_of_rib() -> None:
    assert not Bench(recover=True, disabled=True).speaker.recovering
    assert not Bench(recover=True, graceful_restart=GracefulRestart.OFF).speaker.recovering
    for restart in (None, Restart(restarting=True)):
        assert not Bench(recover=True).establish(capable(restart=restart)).speaker.recovering
    bench = Bench(recover=True, passive=True)
    bench.wait(239.5)
    assert bench.speaker.recovering
    bench.wait(0.5)
    assert not bench.speaker.recovering


@pytest.mark.parametrize("is_restart", [False, True])
def test_a_shutdown_removes_routes_and_sends_a_cease_but_a_restart_does_neither(
    is_restart: bool,
) -> None:
    kernel = FakeKernel()
    bench = Bench(kernel=kernel, daemon=LOCAL).establish()
    bench.announce(A)
    bench.sent()
    bench.events()
    installed = list(kernel.table)
    assert (len(installed), snapshot.status(bench.speaker, now=100).is_stopping) == (2, False)
    if is_restart:
        bench.speaker.leave_for_restart(now=100)
        assert (bench.sent(), kernel.table) == ([], installed)
    else:
        bench.speaker.shut_down(now=100, text="hi")
        assert (bench.sent(), kernel.table) == ([(NOTIFICATION, b"\x06\x02\x02hi")], [])
    assert (bench.events(HangUp), bench.peer.proto_state) == (
        [HangUp(bench.number)],
        ProtoState.DOWN,
    )
    assert snapshot.status(bench.speaker, now=100) == snapshot.StatusInfo(
        US, 100, 100, None, "", True
    )


@dataclass
class ScheduledPeer:
    timer: float | None
    busy: bool = False
    scheduled_at: float | None = None

    def get_timer(self) -> float | None:
        return self.timer


def test_only_the_latest_deadline_of_each_peer_counts() -> None:
    schedule = PeerSchedule()
    moved, first, second, removed = (ScheduledPeer(at, busy=True) for at in (1, 5, 5, 6))
    for peer in (moved, first, second, removed):
        schedule.note(peer)
    assert (len(schedule.with_output()), schedule.with_output()) == (4, [])
    moved.timer, moved.busy = 7, False
    schedule.note(moved)
    schedule.forget(removed)
    assert (schedule.busy(), schedule.with_output()) == ([first, second], [moved, removed])
    assert (schedule.next_timer(), list(schedule.due(4.5))) == (5, [])
    assert list(schedule.due(6)) == [first, second]
    assert (list(schedule.due(7)), schedule.next_timer()) == ([moved], None)
    schedule.note(moved)
    assert schedule.next_timer() == 7


def test_a_snapshot_lists_the_local_protocols_with_their_start_and_their_routes() -> None:
    kernel = FakeKernel(nic("eth0", "10.0.0.1/24", "fd00::1/64"))
    kernel.table = [kernel_route(NET_A, protocol="boot"), kernel_route(NET_B, protocol="boot")]
    bench = Bench(kernel=kernel, daemon={"routes": [str(OWN)]})
    bench.wait(5)
    learning = replace(WRITING, learn=True, import_filter=rejecting(NET_B))
    added = {"kernel": learning, "direct": DirectConfig(), "bfd": BfdConfig(disabled=True)}
    bench.reconfigure(daemon=added | {"device": DeviceConfig()})
    *local, _bgp = snapshot.protocols(bench.speaker, now=105)
    assert [(each.name, each.proto, each.state, each.since) for each in local] == [
        ("static1", "Static", "up", 100),
        ("kernel1", "Kernel", "up", 105),
        ("device1", "Device", "up", 100),
        ("direct1", "Direct", "up", 105),
        ("bfd1", "BFD", "down", 105),
    ]
    channels = [
        (info.afi, info.preference, info.imported, info.filtered, info.exported, info.export_filter)
        for protocol in local
        for info in protocol.channels
    ]
    assert channels == [
        (Afi.IPV4, 200, 1, 0, 0, "REJECT"),
        (Afi.IPV4, 10, 1, 1, 1, "ACCEPT"),
        (Afi.IPV4, 240, 1, 0, 0, "REJECT"),
        (Afi.IPV6, 240, 1, 0, 0, "REJECT"),
    ]


def test_a_local_protocol_without_routes_shows_the_family_of_the_speaker() -> None:
    bench = Bench(daemon={"routes": ["fd00::/64"], "direct": DirectConfig()})
    static, _device, direct, _bgp = snapshot.protocols(bench.speaker, now=100)
    assert [info.afi for info in static.channels] == [Afi.IPV4, Afi.IPV6]
    assert [info.afi for info in direct.channels] == [Afi.IPV4]


def test_a_snapshot_of_a_session_has_what_was_negotiated_and_the_remaining_times() -> None:
    offer = capable(extended_message=True, add_path=((1, 1),))
    bench = Bench(
        daemon={"routes": [str(OWN)]},
        ipv4=channel(add_paths=AddPaths.ON),
        extended_messages=True,
        multihop=1,
    ).establish(offer, hold_s=30)
    bench.send(UPDATE, update(INSIDE, A))
    info = snapshot.protocols(bench.speaker, now=104)[-1]
    assert (info.state, info.since, info.info) == ("up", 100, "Established   ")
    assert info.bgp == snapshot.BgpInfo(
        state="Established",
        neighbor=NEIGHBOR,
        neighbor_port=None,
        neighbor_as=64512,
        local_as=64512,
        neighbor_id=NEIGHBOR,
        internal=True,
        multihop=True,
        rr_client=False,
        rs_client=False,
        source_address=US,
        local_capabilities=Open.parse(bench.sent()[0][1]).capabilities,
        neighbor_capabilities=offer,
        as4=True,
        extended_messages=True,
        add_path_rx=(),
        add_path_tx=(Afi.IPV4,),
        hold_timer=(26, 30),
        keepalive_timer=(6, 10),
        connect_delay=None,
        error_wait=None,
        restart_timer=None,
        last_error=("", ""),
    )
    (ipv4,) = info.channels
    assert (ipv4.imported, ipv4.exported, ipv4.next_hop) == (1, 1, parse_address("10.0.0.1"))
    assert (ipv4.stats.exp_updates_rejected, ipv4.restart_active) == (1, False)
    assert snapshot.protocols(bench.speaker, now=200)[-1].bgp.hold_timer == (0, 30)


def test_a_snapshot_of_a_plain_session_has_no_features_and_no_timers() -> None:
    bench = Bench(multihop=0).establish(capable(as4=None), hold_s=0)
    info = snapshot.protocols(bench.speaker, now=100)[-1].bgp
    assert (info.as4, info.extended_messages, info.multihop) == (False, False, False)
    assert (info.hold_timer, info.keepalive_timer) == (None, None)


def test_a_snapshot_without_a_session_has_the_timer_that_the_protocol_waits_for() -> None:
    def waiting(bench: Bench) -> tuple:
        info = snapshot.protocols(bench.speaker, now=100.5)[-1]
        assert (info.channels[0].exported, info.bgp.neighbor_id, info.bgp.as4) == (0, None, False)
        return info.info, info.bgp.connect_delay, info.bgp.error_wait, info.bgp.restart_timer

    assert waiting(Bench()) == ("Active        ", (0.5, 1), None, None)
    assert waiting(Bench(timers=replace(FAST, connect_delay_s=0))) == (
        "Connect       ",
        None,
        None,
        None,
    )
    assert waiting(Bench(disabled=True)) == ("", None, None, None)
    assert snapshot.peer_state(Bench(disabled=True).peer) == "Down"
    bench = Bench(passive=True)
    bench.establish().lose()
    assert waiting(bench) == ("Passive       Socket: Connection closed", None, None, 119.5)
    bench.establish().send(NOTIFICATION, b"\x04\x00")
    assert waiting(bench) == ("Idle          Received: Hold timer expired", None, (4.5, 5), None)
    bench.wait(5)
    bench.accept()
    assert snapshot.peer_state(bench.peer) == "OpenSent"


def test_the_record_of_a_route_has_a_metric_only_if_it_is_known() -> None:
    rib, hop = Rib(), parse_address("10.0.0.9")
    rib.connect("10.0.0.0/24")
    source = rib.channel("x", neighbor=NEIGHBOR, external=True)
    path = route(source, next_hop=hop, path_id=3, at=5.0)
    assert snapshot.route_info(NET_A, path, selected=True) == snapshot.RouteInfo(
        net=NET_A,
        protocol="x",
        source=Source.BGP,
        learned_at=5.0,
        selected=True,
        dest=Dest.UNICAST,
        nexthops=(NextHop(hop, "eth0"),),
        attrs=path.attrs,
        from_=NEIGHBOR,
        external=True,
        reachable=True,
        metric=0,
        stale=False,
        path_id=3,
    )
    assert snapshot.route_info(NET_A, route(source, next_hop=b"abcd"), selected=True).metric is None
    assert snapshot.route_info(NET_A, route(source), selected=True).metric == 0


def test_no_peer_is_awaited_outside_a_recovery() -> None:
    assert Bench().speaker.awaited_peers() == []


def test_a_protocol_that_is_down_shows_only_its_last_error() -> None:
    bench = Bench(ipv4=channel(import_limit=Limit(1))).establish()
    bench.announce(A, B)
    info = snapshot.protocols(bench.speaker, now=100)[-1]
    assert (info.state, info.info) == ("down", "Automatic shutdown: Route limit exceeded")
