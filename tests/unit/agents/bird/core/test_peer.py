"""One BGP protocol against a scripted neighbor: timers, messages, events and states."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.agents.bird.core.config import (
    BfdConfig,
    BfdOptions,
    GracefulRestart,
    Limit,
    LimitAction,
)
from podwire.agents.bird.core.events import (
    BfdUnwanted,
    BfdWanted,
    Dial,
    HangUp,
    ProtocolLogged,
    SessionDown,
    SessionUp,
    StateChanged,
)
from podwire.agents.bird.core.messages.capabilities import Restart
from podwire.agents.bird.core.messages.message import (
    KEEPALIVE,
    NOTIFICATION,
    OPEN,
    ROUTE_REFRESH,
    UPDATE,
    Open,
    message,
)
from podwire.agents.bird.core.states import ProtoState, State
from tests.support.bgp.bgp_core import NEIGHBOR, US, A, B, Bench, FakeKernel, Recorder, nic
from tests.support.bgp.bgp_restarts import INSIDE, capable
from tests.support.bgp.bgp_speakers import FAST, channel, speaker_config
from tests.support.bgp.bgp_updates import update

END_OF_RIB = (UPDATE, bytes(4))
COLLISION = (NOTIFICATION, b"\x06\x07")
NO_RESTART = capable(restart=None)


def log(bench: Bench) -> list[str]:
    return [event.text for event in bench.events(ProtocolLogged)]


def dial(bench: Bench) -> int:
    """Wait for the speaker's connection, let it succeed, and return its number."""
    bench.wait(1)
    number = bench.events(Dial)[-1].connection
    bench.speaker.connected(number, now=bench.now)
    assert [kind for kind, _ in bench.sent(number)] == [OPEN]
    return number


def test_an_outgoing_connection_passes_through_all_states() -> None:
    bench = Bench(neighbor_port=1179, password="secret", source_address=7)
    assert (bench.peer.state, bench.speaker.get_timer()) == (State.ACTIVE, 101)
    bench.events()
    bench.wait(1)
    assert bench.events(Dial) == [Dial(1, NEIGHBOR, 1179, 7, 64, 0, "secret")]
    assert bench.speaker.get_timer() == 101 + FAST.connect_retry_s
    bench.speaker.connected(1, now=101)
    bench.settle()
    assert bench.speaker.get_timer() == 101 + FAST.startup_hold_s
    bench.send_open(1, hold_s=30)
    assert (bench.peer.session, bench.speaker.get_timer()) == (None, 111)
    bench.send(KEEPALIVE, number=1)
    assert bench.sent(1)[1:] == [(KEEPALIVE, b""), END_OF_RIB]
    assert bench.events(StateChanged, SessionUp) == [
        StateChanged("x", 1, True, State.CONNECT, State.OPEN_SENT),
        StateChanged("x", 1, True, State.OPEN_SENT, State.OPEN_CONFIRM),
        StateChanged("x", 1, True, State.OPEN_CONFIRM, State.ESTABLISHED),
        SessionUp("x", 1),
    ]
    assert (bench.peer.proto_state, bench.peer.since) == (ProtoState.UP, 101)


def test_jitter_shortens_timers_by_up_to_a_quarter() -> None:
    bench = Bench(jitter=1.0)
    assert bench.speaker.get_timer() == 100.75
    bench.establish().send(NOTIFICATION, b"\x03\x01")
    assert bench.speaker.get_timer() == 100 + 0.75 * FAST.error_wait_min_s


def test_a_dial_without_a_result_is_replaced_immediately_and_a_failed_one_after_the_delay() -> None:
    bench = Bench(timers=replace(FAST, first_delay_s=0.0, connect_delay_s=2.0))
    assert [event.connection for event in bench.events(Dial)] == [1]
    bench.wait(FAST.connect_retry_s)
    hang_up, second = bench.events(HangUp, Dial)
    assert (hang_up, second.connection, bench.peer.last_error) == (HangUp(1), 2, ("", ""))
    bench.lose("Connection refused", number=2)
    assert bench.peer.last_error == ("Socket: ", "Connection refused")
    assert bench.speaker.get_timer() == bench.now + 2
    # The first delay does not apply to a later start.
    bench.speaker.restart("x", now=bench.now)
    bench.settle()
    assert bench.speaker.get_timer() == bench.now + 2


def test_a_passive_protocol_never_dials() -> None:
    bench = Bench(passive=True).establish()
    bench.lose()
    bench.wait(1000)
    assert (bench.events(Dial), bench.speaker.get_timer()) == ([], None)


def test_a_wide_local_as_is_announced_as_as_trans() -> None:
    for local_as, field in ((65535, 65535), (65536, 23456)):
        bench = Bench(local_as=local_as)
        opened = Open.parse(bench.sent(bench.accept())[0][1])
        assert (opened.asn, opened.true_as, opened.router_id) == (field, local_as, US)


@pytest.mark.parametrize(
    ("fields", "notification", "text"),
    [
        ({"capabilities": capable(as4=0x10007)}, "0202 0007", "Bad peer AS"),
        ({"router_id": 0}, "0203 00000000", "Bad BGP identifier"),
        ({"router_id": US}, "0203 0a000001", "Bad BGP identifier"),
        ({"hold_s": 1}, "0206 0001", "Unacceptable hold time"),
        ({"hold_s": 2}, "0206 0002", "Unacceptable hold time"),
    ],
)
def test_a_bad_open_is_answered_logged_and_followed_by_an_error_wait(
    fields: dict, notification: str, text: str
) -> None:
    bench = Bench()
    outgoing, incoming = dial(bench), bench.accept()
    bench.send_open(incoming, **fields)
    assert bench.sent(incoming)[1:] == [(NOTIFICATION, bytes.fromhex(notification))]
    assert bench.sent(outgoing) == [(NOTIFICATION, b"\x06\x04")]
    assert log(bench) == [f"Error: {text}", "Startup delayed by 5 seconds due to errors"]
    assert bench.peer.last_error == ("BGP Error: ", text)
    bench.wait(4.5)
    assert (bench.accept(), bench.peer.state) == (None, State.IDLE)
    bench.wait(0.5)
    assert bench.peer.state is State.ACTIVE
    assert bench.establish(hold_s=3).peer.last_error == ("", "")


def test_each_message_restarts_the_hold_timer() -> None:
    bench = Bench()
    bench.number = bench.accept()
    bench.send_open(bench.number, NO_RESTART, hold_s=30)
    connection = bench.peer.connections.incoming
    assert connection.timers.hold_at == 130
    for kind, body in [(KEEPALIVE, b""), (KEEPALIVE, b""), END_OF_RIB, (ROUTE_REFRESH, bytes(4))]:
        bench.wait(20)
        bench.send(kind, body)
        assert connection.timers.hold_at == bench.now + 30
    bench.sent()
    bench.wait(30)
    assert bench.sent() == [(KEEPALIVE, b"")] * 2 + [(NOTIFICATION, b"\x04\x00")]
    assert bench.events(SessionDown) == [
        SessionDown("x", bench.number, "BGP Error: Hold timer expired", b"\x04\x00", False, False)
    ]
    assert connection.timers.next() is None


def test_a_hold_time_of_zero_stops_both_timers() -> None:
    assert Bench().establish(hold_s=0).speaker.get_timer() is None


def test_the_send_hold_timer_runs_from_the_start_of_a_congestion_until_its_end() -> None:
    for hold_s, configured, expected in [
        (30, None, 580),
        (300, None, 700),
        (0, None, None),
        (30, 7, 107),
    ]:
        timers = replace(FAST, hold_s=hold_s, send_hold_s=configured)
        bench = Bench(timers=timers).establish(hold_s=hold_s)
        session = bench.peer.session
        bench.speaker.set_congested(bench.number, True, now=100)
        bench.speaker.set_congested(bench.number, True, now=101)
        assert session.timers.send_hold_at == expected
    assert bench.speaker.get_timer() == 107
    bench.speaker.set_congested(bench.number, False, now=102)
    assert session.timers.send_hold_at is None
    bench.speaker.set_congested(bench.number, True, now=102)
    bench.wait(9)
    assert bench.sent()[-1] == (NOTIFICATION, b"\x08\x00")
    bench.speaker.set_congested(bench.number, True, now=bench.now)


def test_an_unexpected_message_names_the_state_and_ends_the_input() -> None:
    opened = message(OPEN, Open(64512, 90, NEIGHBOR).body())
    keepalive, refresh = message(KEEPALIVE), message(ROUTE_REFRESH, bytes(4))
    for subcode, data in enumerate([refresh, opened + refresh, opened + keepalive + opened], 1):
        bench = Bench()
        number = bench.accept()
        bench.speaker.receive_data(number, data + keepalive + refresh, now=100)
        notifications = [body for kind, body in bench.sent(number) if kind == NOTIFICATION]
        assert notifications == [bytes((5, subcode))]


def test_a_route_refresh_of_the_wrong_length_is_an_error_of_its_rfc() -> None:
    for is_enhanced, notification in [
        (True, b"\x07\x01" + message(ROUTE_REFRESH, bytes(5))),
        (False, b"\x01\x02\x00\x18"),
    ]:
        bench = Bench().establish(capable(enhanced_refresh=is_enhanced))
        bench.send(ROUTE_REFRESH, bytes(5))
        assert bench.sent()[-1] == (NOTIFICATION, notification)


@pytest.mark.parametrize("outgoing_first", [False, True])
@pytest.mark.parametrize(
    ("router_id", "peer_as", "keeps_outgoing"),
    [(US - 1, 65000, True), (US + 1, 1, False), (US, 1, True), (US, 65000, False)],
)
def test_a_collision_keeps_the_connection_that_the_larger_identifier_or_as_opened(
    router_id: int, peer_as: int, keeps_outgoing: bool, outgoing_first: bool
) -> None:
    """RFC 4271 §6.8 and RFC 6286 §2.3."""
    bench, trace = Bench(peer_as=peer_as), Recorder()
    outgoing, incoming = dial(bench), bench.accept()
    bench.speaker.set_trace("x", trace)
    for number in (outgoing, incoming) if outgoing_first else (incoming, outgoing):
        bench.send_open(number, router_id=router_id)
    kept, closed = (outgoing, incoming) if keeps_outgoing else (incoming, outgoing)
    which = "this" if keeps_outgoing == outgoing_first else "the other"
    assert trace.take("event") == [("event", f"Connection collision, giving up {which} connection")]
    assert (bench.sent(closed)[-1], bench.sent(kept)[-1]) == (COLLISION, (KEEPALIVE, b""))
    assert [connection.number for connection in bench.peer.connections.all()] == [kept]
    assert bench.peer.error_wait.delay_s == 0


def test_an_open_cancels_a_pending_dial_and_a_session_closes_the_other_connection() -> None:
    for waited_s in (0, 1):
        bench = Bench()
        bench.wait(waited_s)
        incoming = bench.accept()
        assert (bench.peer.state, bench.accept()) == (State.OPEN_SENT, None)
        bench.send_open(incoming)
        assert (bench.events(HangUp), bench.sent(1)) == ([HangUp(1)], [])
        assert bench.peer.connections.outgoing is None
    bench = Bench()
    outgoing = dial(bench)
    assert bench.establish().sent(outgoing) == [COLLISION]


@pytest.mark.parametrize(
    ("first", "second", "age_s", "is_restart"),
    [
        (capable(), capable(), 2.5, False),
        (capable(), capable(), 3, True),
        (capable(), NO_RESTART, 0, False),
        (capable(), capable(restart=Restart(restarting=True)), 0, True),
        (capable(restart=Restart(120)), capable(), 3, False),
        (NO_RESTART, capable(), 3, False),
    ],
)
def test_a_second_connection_replaces_the_session_only_after_a_restart_of_the_neighbor(
    first, second, age_s: float, is_restart: bool
) -> None:
    bench = Bench().establish(first)
    bench.wait(age_s)
    number = bench.accept()
    assert bench.peer.state is State.ESTABLISHED
    bench.send_open(number, second)
    assert bench.sent(number)[-1] == ((KEEPALIVE, b"") if is_restart else COLLISION)
    assert (bench.peer.session is None) == is_restart
    assert bench.peer.last_error == (("Error: ", "Graceful restart") if is_restart else ("", ""))


def test_a_notification_before_the_session_is_logged_and_one_after_it_is_an_event() -> None:
    bench = Bench()
    bench.send(NOTIFICATION, b"\x06\x05", bench.accept())
    assert (log(bench), bench.peer.last_error) == (
        ["Received: Connection rejected"],
        ("Received: ", "Connection rejected"),
    )
    bench.establish().announce(A)
    pending = bench.accept()
    bench.send(NOTIFICATION, b"\x06\x02")
    assert bench.events(ProtocolLogged, SessionDown) == [
        SessionDown(
            "x", bench.number, "Received: Administrative shutdown", b"\x06\x02", True, False
        )
    ]
    assert (bench.keys(), bench.sent(pending)[-1]) == ([], (NOTIFICATION, b"\x06\x05"))


def test_commands_send_their_cease_and_cancel_an_error_wait() -> None:
    bench = Bench(shutdown_message="bye")
    speaker = bench.speaker
    for text, sent in (("", b"\x06\x02\x03bye"), ("own", b"\x06\x02\x03own")):
        bench.establish().announce(A)
        assert [speaker.disable("x", now=100, text=text) for _ in range(2)] == [True, False]
        assert (bench.sent()[-1], bench.keys()) == ((NOTIFICATION, sent), [])
        assert (bench.peer.proto_state, bench.accept()) == (ProtoState.DOWN, None)
        assert [speaker.enable("x", now=100) for _ in range(2)] == [True, False]
    bench.establish()
    speaker.restart("x", now=100)
    assert (bench.sent()[-1], bench.peer.state) == ((NOTIFICATION, b"\x06\x04"), State.ACTIVE)

    bench.establish().send(NOTIFICATION, b"\x03\x01")
    speaker.restart("x", now=100)
    bench.settle()
    bench.establish().send(NOTIFICATION, b"\x03\x01")
    speaker.disable("x", now=100)
    assert (speaker.get_timer(), bench.peer.last_error) == (None, ("", ""))
    speaker.enable("x", now=100)
    assert speaker.get_timer() == 101


@pytest.mark.parametrize("name", ["receive", "import", "export"])
@pytest.mark.parametrize("action", list(LimitAction))
def test_a_limit_is_logged_and_only_some_actions_end_the_session(
    name: str, action: LimitAction
) -> None:
    routes = ["10.1.0.0/24", "10.2.0.0/24"]
    bench = Bench(daemon={"routes": routes}).establish()
    bench.announce(A, B)
    bench.events()
    bench.reconfigure(ipv4=channel(**{f"{name}_limit": Limit(1, action)}))
    assert log(bench)[0] == f"Protocol x hits route {name} limit (1), action: {action}"
    states = {LimitAction.RESTART: ProtoState.START, LimitAction.DISABLE: ProtoState.DOWN}
    assert bench.peer.proto_state is states.get(action, ProtoState.UP)
    assert bench.peer.error_wait.until == (105 if action is LimitAction.RESTART else None)
    if action in states:
        assert bench.sent()[-1] == (NOTIFICATION, b"\x06\x01")
        assert bench.peer.last_error == ("Automatic shutdown: ", "Route limit exceeded")


def test_a_limit_is_reported_again_in_the_next_session() -> None:
    bench = Bench(ipv4=channel(import_limit=Limit(1, LimitAction.WARN)))
    for _ in range(2):
        bench.establish(NO_RESTART).announce(A)
        assert log(bench) == []
        bench.announce(B)
        assert log(bench) == ["Protocol x hits route import limit (1), action: warn"]
        bench.lose()


def test_a_malformed_update_is_logged_and_counted() -> None:
    bench = Bench().establish()
    bench.send(UPDATE, update(b"", A))
    assert log(bench) == [
        "Malformed UPDATE, routes treated as withdrawn: ORIGIN or AS_PATH is missing"
    ]
    assert bench.peer.exchange.bad_updates == 1


def test_extended_messages_raise_the_limit_in_both_directions() -> None:
    for is_extended in (False, True):
        bench = Bench(extended_messages=True).establish(capable(extended_message=is_extended))
        assert bench.peer.session.send_limit == (65535 if is_extended else 4096)
        bench.send(UPDATE, update(INSIDE + b"\x90\x63\x10\x00" + bytes(4096), A))
        assert bench.keys() == ([A] if is_extended else [])


@pytest.mark.parametrize("is_graceful", [False, True])
@pytest.mark.parametrize("can_restart", [False, True])
def test_a_bfd_failure_keeps_routes_only_if_both_sides_allow_it(
    is_graceful: bool, can_restart: bool
) -> None:
    options, multihop = BfdOptions(graceful=is_graceful), int(can_restart)
    bench = Bench(bfd=options, multihop=multihop, daemon={"bfd": BfdConfig()})
    bench.speaker.bfd_down(NEIGHBOR, now=100)
    assert bench.peer.last_error == ("", "")
    bench.establish(capable() if can_restart else NO_RESTART).announce(A)
    bench.sent()
    bench.speaker.bfd_down(NEIGHBOR, now=100)
    expected = ([], [A]) if is_graceful and can_restart else ([(NOTIFICATION, b"\x06\x0a")], [])
    assert (bench.sent(), bench.keys()) == expected
    assert bench.peer.last_error == ("Error: ", "BFD session down")
    assert bench.events(BfdWanted, BfdUnwanted) == [
        BfdWanted("x", NEIGHBOR, US, bool(multihop), options),
        BfdUnwanted("x", NEIGHBOR),
    ]


def test_a_protocol_without_bfd_ignores_its_failure() -> None:
    bench = Bench().establish()
    bench.speaker.bfd_down(NEIGHBOR, now=100)
    assert bench.peer.state is State.ESTABLISHED


def test_check_link_holds_a_protocol_while_its_interface_has_no_carrier() -> None:
    kernel = FakeKernel(nic("eth0", "10.0.0.1/24", running=False))
    timers = replace(FAST, first_delay_s=0.5)
    bench = Bench(kernel=kernel, check_link=True, timers=timers)
    unchecked = Bench(kernel=kernel).establish()

    def change(**fields: object) -> None:
        kernel.nics = (nic("eth0", "10.0.0.1/24", **fields),)
        for each in (bench, unchecked):
            each.speaker.kernel_changed(now=each.now)
            each.wait(0)

    for _ in range(2):
        assert (bench.accept(), bench.peer.state) == (None, State.IDLE)
        change(running=True)
        assert bench.speaker.get_timer() == 100.5
        bench.establish()
        change(mtu=9000)
        assert bench.peer.connections.all() == [bench.peer.session]
        change(running=False)
        assert bench.sent()[-1] == (NOTIFICATION, b"\x06\x04")
        assert bench.peer.last_error == ("Error: ", "Link down")
    assert unchecked.peer.state is State.ESTABLISHED


def test_end_of_rib_is_sent_only_with_graceful_restart() -> None:
    assert END_OF_RIB not in Bench(graceful_restart=GracefulRestart.OFF).establish().sent()


def test_refreshes_of_other_families_and_unnegotiated_markers_are_ignored() -> None:
    bench = Bench(daemon={"routes": ["10.1.0.0/24"]}).establish(capable(enhanced_refresh=False))
    bench.announce(A)
    bench.sent()
    for text in ("0002 00 01", "0003 00 01", "0001 00 02", "0001 01 01", "0001 02 01"):
        bench.send(ROUTE_REFRESH, bytes.fromhex(text))
        assert not bench.speaker.tables[1].best(A).stale
    assert bench.sent() == []


def test_a_reload_covers_the_requested_directions() -> None:
    def kinds_after_reload(bench: Bench, **directions: bool) -> tuple[bool, list[int]]:
        bench.sent()
        result = bench.speaker.reload("x", now=100, **directions)
        return result, [kind for kind, _ in bench.sent()]

    bench = Bench(daemon={"routes": ["10.1.0.0/24"]})
    assert kinds_after_reload(bench) == (False, [])
    bench.establish(capable(enhanced_refresh=False))
    assert kinds_after_reload(bench) == (True, [ROUTE_REFRESH, UPDATE])
    assert kinds_after_reload(bench, incoming=False) == (True, [UPDATE])
    assert kinds_after_reload(bench, outgoing=False) == (True, [ROUTE_REFRESH])
    bench.lose()
    assert kinds_after_reload(bench) == (False, [])
    bench.establish(capable(route_refresh=False))
    assert kinds_after_reload(bench) == (False, [UPDATE])


def test_a_tap_sees_each_message_of_an_open_connection() -> None:
    bench, tap = Bench(daemon={"routes": ["10.1.0.0/24"]}).establish(), Recorder()
    bench.sent()
    bench.speaker.set_tap(tap)
    bench.wait(80)
    bench.send(ROUTE_REFRESH, b"\0\1\0\1")
    sent = [("message", "x", bench.number, *each, False, 180) for each in bench.sent()]
    received = ("message", "x", bench.number, ROUTE_REFRESH, b"\0\1\0\1", True, 180)
    assert (tap.take(), len(sent)) == ([sent[0], received, *sent[1:]], 4)


def test_the_trace_follows_connections_and_states() -> None:
    bench, trace = Bench(), Recorder()
    bench.speaker.set_trace("x", trace)
    bench.lose("Connection reset by peer", dial(bench))
    bench.accept()
    bench.accept()
    bench.lose(number=bench.peer.connections.incoming.number)
    assert [text for _, text in trace.take("event")] == [
        "Connecting to 10.0.0.9 from local address 10.0.0.1",
        "Connected",
        "Connection lost (Connection reset by peer)",
        "Connect delayed by 1 seconds",
        "Incoming connection from 10.0.0.9 (port 5000) accepted",
        "Incoming connection from 10.0.0.9 (port 5000) rejected",
        "Connection closed",
    ]
    bench.establish().lose()
    assert trace.take("proto_state_changed", "fed") == [
        ("proto_state_changed", ProtoState.UP, False),
        ("fed", 1),
        ("proto_state_changed", ProtoState.START, True),
    ]
    bench.speaker.disable("x", now=100)
    bench.speaker.restart("x", now=100)
    assert trace.take("stopping", "proto_state_changed") == [
        ("stopping",),
        ("proto_state_changed", ProtoState.FLUSH, False),
        ("proto_state_changed", ProtoState.DOWN, False),
    ]


def test_a_message_may_arrive_in_pieces() -> None:
    bench, data = Bench().establish(), message(UPDATE, update(INSIDE, A))
    bench.speaker.receive_data(bench.number, data[:-1], now=100)
    assert bench.keys() == []
    bench.speaker.receive_data(bench.number, data[-1:], now=100)
    assert bench.keys() == [A]


def test_a_refresh_of_an_unknown_subtype_does_not_end_a_refresh() -> None:
    bench = Bench().establish()
    bench.announce(A)
    for subtype, keys in ((1, [A]), (3, [A]), (2, [])):
        bench.send(ROUTE_REFRESH, bytes((0, 1, subtype, 1)))
        assert bench.keys() == keys


def test_with_the_n_bit_a_shutdown_is_wrapped_in_a_hard_reset() -> None:
    """RFC 8538 §3.1."""
    bench = Bench(graceful_restart=GracefulRestart.ON, notification_restart=True)
    bench.establish(capable(restart=Restart(120, notification=True, families=((1, True),))))
    bench.announce(A)
    bench.speaker.disable("x", now=100, text="hi")
    assert (bench.sent()[-1], bench.keys()) == ((NOTIFICATION, b"\x06\x09\x06\x02\x02hi"), [])


def test_a_protocol_is_down_only_after_its_stale_routes_are_flushed() -> None:
    bench = Bench().establish()
    bench.announce(A)
    bench.lose()
    bench.speaker.disable("x", now=100)
    assert (bench.peer.proto_state, bench.keys()) == (ProtoState.FLUSH, [A])
    bench.settle()
    assert (bench.peer.proto_state, bench.keys()) == (ProtoState.DOWN, [])
    assert bench.speaker.get_timer() is None


@pytest.mark.parametrize(
    "command",
    [
        lambda speaker: speaker.disable("x", now=107),
        lambda speaker: speaker.restart("x", now=107),
        lambda speaker: speaker.reload("x", now=107),
        lambda speaker: speaker.shut_down(now=107),
        lambda speaker: speaker.bfd_down(NEIGHBOR, now=107),
        lambda speaker: speaker.accepted(NEIGHBOR, now=107),
        lambda speaker: speaker.configure(speaker_config("10.0.0.1"), now=107),
    ],
    ids=["disable", "restart", "reload", "shut_down", "bfd_down", "accepted", "configure"],
)
def test_a_tapped_message_has_the_time_of_the_input_that_caused_it(command) -> None:
    bench, tap = Bench(bfd=BfdOptions()).establish(), Recorder()
    bench.speaker.set_tap(tap)
    command(bench.speaker)
    assert {call[-1] for call in tap.take()} == {107}
