"""One BFD session against hand-built packets (RFC 5880)."""

from __future__ import annotations

import pytest

from podwire.agents.bird.core.config import BfdOptions
from podwire.agents.bird.core.monitoring.bfd import (
    BfdPacket,
    BfdPacketError,
    BfdSession,
    BfdState,
    Diagnostic,
)
from tests.support.bgp.bgp_core import FixedRandom

ADMIN_DOWN, DOWN, INIT, UP = BfdState
OURS, THEIRS = 5, 6
VALID = bytes.fromhex("20 c0 03 18  00000006 00000005  0003d090 0001e848 00000000")


def packet(state: BfdState = UP, **fields: object) -> BfdPacket:
    """Return a packet of a neighbor that sends every 250 ms and receives every 125 ms."""
    return BfdPacket(state, THEIRS, OURS, 3, 250_000, 125_000)._replace(**fields)


def new_session(jitter: float = 0.0, **options: object) -> BfdSession:
    settings = {"min_tx_s": 0.5, "min_rx_s": 0.125, "idle_tx_s": 2.0} | options
    return BfdSession(OURS, BfdOptions(**settings), FixedRandom(jitter), now=10.0)


def sent(session: BfdSession) -> list[BfdPacket]:
    return [BfdPacket.parse(data) for data in session.datagrams_to_send()]


def up_session(jitter: float = 0.0, **options: object) -> BfdSession:
    session = new_session(jitter, **options)
    session.receive(packet(INIT), now=10.0)
    sent(session)
    return session


def test_each_flag_has_its_bit() -> None:
    assert (packet().emit(), BfdPacket.parse(VALID + b"padding")) == (VALID, packet())
    for flag, bit in {"poll": 0x20, "final": 0x10, "independent": 0x08, "demand": 0x02}.items():
        flagged, data = packet(diagnostic=31, **{flag: True}), bytes((0x3F, 0xC0 | bit)) + VALID[2:]
        assert (flagged.emit(), BfdPacket.parse(data)) == (data, flagged)


@pytest.mark.parametrize(
    ("offset", "octet", "reason"),
    [
        (0, 0x40, "BFD version 2$"),
        (1, 0xC4, "authentication"),
        (1, 0xC1, "multipoint"),
        (2, 0, "multiplier 0"),
        (3, 23, "length 23"),
        (3, 25, "length 25"),
        (7, 0, "discriminator 0"),
        (11, 0, "state Up without our discriminator"),
    ],
)
def test_a_packet_that_fails_a_check_is_dropped(offset: int, octet: int, reason: str) -> None:
    with pytest.raises(BfdPacketError, match=reason):
        BfdPacket.parse(VALID[:offset] + bytes((octet,)) + VALID[offset + 1 :])


def test_a_new_session_sends_slowly_and_a_passive_one_only_after_a_packet() -> None:
    session = new_session()
    assert (session.get_timer(), session.interval_s, session.timeout_s) == (10, 0, 0)
    assert (session.failed, session.since, session.remote_state) == (False, 10, DOWN)
    session.handle_timer(now=10.0)
    assert sent(session) == [BfdPacket(DOWN, OURS, 0, 5, 2_000_000, 125_000)]
    assert (session.get_timer(), session.interval_s) == (12, 2)
    passive = new_session(passive=True, min_tx_s=3.0)
    passive.handle_timer(now=10.0)
    assert (passive.get_timer(), sent(passive)) == (None, [])
    passive.receive(packet(ADMIN_DOWN, required_min_rx_us=1), now=11.0)
    assert passive.get_timer() == 14


def test_a_session_that_comes_up_polls_for_its_interval_until_the_final_bit() -> None:
    session = new_session()
    session.receive(packet(DOWN), now=11.0)
    assert sent(session) == [BfdPacket(INIT, OURS, THEIRS, 5, 2_000_000, 125_000)]
    assert (session.expires_at, session.get_timer()) == (None, 11.75)
    session.receive(packet(UP), now=11.5)
    steady = BfdPacket(UP, OURS, THEIRS, 5, 500_000, 125_000)
    assert sent(session) == [steady._replace(poll=True)]
    assert (session.since, session.expires_at, session.get_timer()) == (11.5, 12.25, 12)
    session.receive(packet(poll=True), now=11.75)
    session.handle_timer(now=12.25)
    assert sent(session) == [steady._replace(final=True), steady._replace(poll=True)]
    session.receive(packet(final=True), now=12.25)
    session.handle_timer(now=12.75)
    assert sent(session) == [steady]


def test_an_unchanged_interval_needs_no_poll() -> None:
    session = new_session(min_tx_s=2.0)
    session.receive(packet(INIT), now=10.0)
    assert not sent(session)[0].poll


def test_the_detection_time_is_the_neighbors_multiplier_times_the_slower_interval() -> None:
    assert (up_session().timeout_s, up_session(min_rx_s=1.0).timeout_s) == (0.75, 3)
    session = up_session()
    session.handle_timer(now=10.75)
    assert sent(session) == [BfdPacket(DOWN, OURS, 0, 5, 2_000_000, 125_000, diagnostic=1)]
    assert (session.failed, session.get_timer()) == (True, 12.75)
    session.receive(packet(INIT), now=11.0)
    assert (session.failed, session.diagnostic) == (False, Diagnostic.NOTHING)


def test_only_an_unannounced_end_of_a_running_session_is_a_failure() -> None:
    for state in (DOWN, ADMIN_DOWN):
        session = up_session()
        session.receive(packet(state), now=10.25)
        assert (session.state, session.diagnostic) == (DOWN, Diagnostic.NEIGHBOR_SIGNALED)
        assert (session.failed, session.get_timer()) == (state is DOWN, 12.25)
    starting = new_session()
    starting.receive(packet(DOWN), now=10.0)
    starting.handle_timer(now=10.75)
    assert (starting.state, starting.failed) == (DOWN, False)


def test_jitter_takes_up_to_a_quarter_and_at_least_a_tenth_with_multiplier_one() -> None:
    for jitter, multiplier, share in [(0, 2, 1), (1, 2, 0.75), (0, 1, 0.9), (1, 1, 0.75)]:
        session = up_session(jitter, multiplier=multiplier)
        assert session.get_timer() == pytest.approx(10 + 0.5 * share)


def test_the_neighbor_can_slow_down_or_stop_our_packets() -> None:
    slow = {"desired_min_tx_us": 10_000_000}
    session = up_session()
    session.receive(packet(required_min_rx_us=4_000_000, **slow), now=10.25)
    assert (session.get_timer(), session.interval_s) == (14, 4)
    session.receive(packet(**slow), now=12.0)
    assert session.get_timer() == 12
    session.receive(packet(required_min_rx_us=0, **slow), now=12.0)
    assert session.get_timer() == session.expires_at == 42
    # Demand mode stops them only while both sides are up.
    for state, timer in ((UP, 42), (INIT, 12.5)):
        session.receive(packet(state, demand=True, poll=True, **slow), now=12.0)
        assert session.get_timer() == timer
