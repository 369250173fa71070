"""The octets of MRT records (RFC 6396, RFC 8050) and BMP messages (RFC 7854)."""

from __future__ import annotations

import pytest

from podwire.agents.bird.core.config import AddPaths
from podwire.agents.bird.core.events import HangUp, SessionDown, SessionUp
from podwire.agents.bird.core.messages.attributes import Attrs
from podwire.agents.bird.core.messages.message import KEEPALIVE, NOTIFICATION, OPEN, UPDATE, message
from podwire.agents.bird.core.monitoring import bmp, mrt
from podwire.agents.bird.core.net import Afi, parse_address
from podwire.agents.bird.core.states import State
from podwire.emulator.net import addr
from tests.support.bgp.bgp_core import (
    NEIGHBOR,
    NET_B,
    US,
    A,
    B,
    Bench,
    C,
    rejecting,
    sequence,
    words,
)
from tests.support.bgp.bgp_restarts import INSIDE, capable
from tests.support.bgp.bgp_speakers import channel, speaker_config
from tests.support.bgp.bgp_updates import update

X = bytes.fromhex
IPV6 = parse_address("fd00::9")
# ORIGIN IGP and an empty AS_PATH.
BARE = X("400101 00 400200")


def table_record(subtype: int, body: bytes) -> bytes:
    return words(1000) + bytes((0, 13, 0, subtype)) + words(len(body)) + body


def bmp_message(kind: int, body: bytes, at: int = 1100) -> bytes:
    """Return a message about the neighbor of a ``Bench``."""
    header = bytes(22) + words(NEIGHBOR, 64512, NEIGHBOR, at, 0)
    return b"\x03" + words(48 + len(body)) + bytes((kind,)) + header + body


def feed_of(bench: Bench) -> bmp.BmpFeed:
    return bmp.BmpFeed(bench.speaker, lambda at: 1000 + at, lambda _: (179, 5000))


def test_a_logged_message_has_microseconds_and_as_numbers_of_the_sessions_width() -> None:
    ends = mrt.Endpoints(peer_as=65535, local_as=65536, peer_ip=NEIGHBOR, local_ip=US)
    rest = X("0000 0001 0a000009 0a000001") + message(KEEPALIVE)
    narrow = mrt.message_record(7.5, ends, KEEPALIVE, b"", received=True, as4=False, path_ids=False)
    assert narrow == X("00000007 0011 0001 00000027 0007a120 ffff 5ba0") + rest
    wide = mrt.message_record(7.5, ends, KEEPALIVE, b"", received=False, as4=True, path_ids=True)
    assert wide == X("00000007 0011 000b 0000002b 0007a120 0000ffff 00010000") + rest


def test_a_state_change_has_both_states_and_the_family_of_the_session() -> None:
    address = addr.parse_address("fd00::9")
    record = mrt.state_record(7, mrt.Endpoints(1, 2, address, address), State.ACTIVE, State.IDLE)
    head = X("00000007 0011 0005 00000034 00000000 00000001 00000002 0000 0002")
    assert record == head + IPV6 * 2 + X("0003 0001")


@pytest.mark.parametrize("with_ids", [False, True])
def test_a_dump_lists_the_peers_and_then_each_network_with_its_routes(with_ids: bool) -> None:
    bench = Bench(daemon={"routes": ["192.168.1.0/24"]}, ipv4=channel(add_paths=AddPaths.ON))
    bench.establish(capable(add_path=((1, 2),) if with_ids else ()), router_id=7)
    local_id, peer_id = (words(0), words(3)) if with_ids else (b"", b"")
    bench.announce(peer_id + A, peer_id + B)
    peers = X("0002  02 00000000 00000000 00000000  02 00000007 0a000009 0000fc00")
    local = X("0000") + words(600) + local_id + X("0007") + BARE
    learned = X("0001") + words(600) + peer_id + X("0015") + INSIDE
    subtype = 8 if with_ids else 2
    assert list(mrt.table_dump(bench.speaker, Afi.IPV4, at=1000.5, epoch=500)) == [
        table_record(1, X("0a000001 0007") + b"master4" + peers),
        table_record(subtype, words(0) + A + X("0002") + local + learned)
        + table_record(subtype, words(1) + B + X("0001") + learned),
    ]


def test_a_dump_describes_an_ipv6_peer_without_a_session() -> None:
    bench = Bench(neighbor="fd00::9", ipv4=None, ipv6=channel())
    index, routes = mrt.table_dump(bench.speaker, Afi.IPV6, at=1000, epoch=0)
    assert b"master6" in index
    assert (index[-25:], routes) == (X("03 00000000") + IPV6 + words(64512), b"")


def test_a_dump_comes_in_slices_and_skips_networks_that_vanish(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(mrt, "SLICE", 1)
    bench = Bench().establish()
    bench.announce(A, B, C)
    dump = mrt.table_dump(bench.speaker, Afi.IPV4, at=1000, epoch=0)
    _index, first = next(dump), next(dump)
    bench.send(UPDATE, update(b"", b"", B))
    assert [piece[16:20] for piece in (first, *dump)] == [A, C, b""]


def test_a_dumped_route_has_only_the_next_hop_of_mp_reach_and_no_oversized_attributes() -> None:
    assert mrt.rib_attributes(Attrs(next_hop=IPV6)) == BARE + X("800e11 10") + IPV6
    huge = Attrs(origin=1, next_hop=b"abcd", as_path=sequence(*[7] * 255) * 65)
    assert mrt.rib_attributes(huge) == X("400101 01 400200 400304") + b"abcd"


def test_the_per_peer_header_flags_ipv6_and_narrow_paths() -> None:
    header = bmp.peer_header(addr.parse_address("fd00::9"), 1, 2, 7.5, legacy=True)
    assert header == X("00 a0") + bytes(8) + IPV6 + words(1, 2, 7, 500_000)
    assert bmp.peer_header(2**32 - 1, 1, 2, 7, legacy=False)[:2] == X("00 00")
    assert bmp.termination() == X("03 0000000c 05 0001 0002 0000")


def test_a_new_collector_gets_the_session_its_unfiltered_routes_and_statistics() -> None:
    bench = Bench(ipv4=channel(import_filter=rejecting(NET_B)), daemon={"hostname": "n1"})
    assert list(feed_of(Bench()).start("d")) == [
        X("03 00000013 04 0001 0001 64 0002 0004") + b"bird"
    ]
    bench.establish().wait(1)
    bench.announce(A, B)
    bench.wait(1)
    bench.send(KEEPALIVE)
    opens = message(*bench.sent()[0]) + message(OPEN, bench.peer.session.peer_open.body())
    feed = feed_of(bench)
    assert list(feed.start("")) == [
        X("03 00000010 04 0001 0000 0002 0002") + b"n1",
        bmp_message(3, bytes(12) + words(US) + X("00b3 1388") + opens),
        bmp_message(0, message(UPDATE, update(INSIDE, A + B)), at=1101),
        bmp_message(0, message(UPDATE, bytes(4)), at=1102),
    ]
    counters = X(
        "00000003  0000 0004 00000001  0007 0008 0000000000000002  0008 0008 0000000000000001"
    )
    assert feed.statistics(100) == bmp_message(1, counters)
    assert len(list(feed.start(""))) == 1
    bench.speaker.configure(speaker_config("10.0.0.1"), now=102)
    assert feed.statistics(102) == feed.message("x", bench.number, UPDATE, bytes(4), 102) == b""
    assert feed.event(SessionUp("x", bench.number), 102) == b""


def test_stored_routes_are_not_reported_after_their_session_ended() -> None:
    bench = Bench().establish()
    bench.announce(A)
    messages = feed_of(bench).start("")
    _initiation, _peer_up, _route = next(messages), next(messages), next(messages)
    bench.lose()
    assert list(messages) == [b""]


@pytest.mark.parametrize(
    ("reason", "notification", "received", "expected"),
    [
        ("", b"\x06\x02", False, b"\x01" + message(NOTIFICATION, b"\x06\x02")),
        ("", b"", False, X("02 0002")),
        ("", b"\x06\x02", True, b"\x03" + message(NOTIFICATION, b"\x06\x02")),
        ("Socket: Connection closed", b"", False, b"\x04"),
    ],
)
def test_the_end_of_a_session_is_reported_once_with_its_reason(
    reason: str, notification: bytes, received: bool, expected: bytes
) -> None:
    bench = Bench()
    feed = feed_of(bench)
    assert feed.event(SessionUp("x", 1), 100) == feed.message("x", 1, UPDATE, b"", 100) == b""
    number = bench.establish().number
    assert feed.event(SessionUp("x", number), 100)[5] == bmp.PEER_UP
    down = SessionDown("x", number, reason, notification, received, graceful=False)
    earlier = SessionDown("x", number - 1, reason, notification, received, graceful=False)
    for ignored in (SessionUp("x", number), HangUp(number), earlier):
        assert feed.event(ignored, 100) == b""
    assert (feed.event(down, 100), feed.event(down, 100)) == (bmp_message(2, expected), b"")


def test_an_update_that_overtakes_the_events_of_its_session_brings_them_along() -> None:
    bench = Bench().establish()
    feed, monitored = feed_of(bench), bmp_message(0, message(UPDATE, bytes(4)))
    peer_up = feed_of(bench).event(SessionUp("x", bench.number), 100)
    assert feed.message("x", bench.number, KEEPALIVE, b"", 100) == b""
    assert feed.message("x", bench.number, UPDATE, bytes(4), 100) == peer_up + monitored
    assert feed.message("x", bench.number, UPDATE, bytes(4), 100) == monitored
    bench.lose()
    bench.establish()
    replaced = bmp_message(2, b"\x04") + peer_up + monitored
    assert feed.message("x", bench.number, UPDATE, bytes(4), 100) == replaced


def test_a_stream_is_split_into_its_messages() -> None:
    messages = [message(UPDATE, bytes(300)), message(KEEPALIVE)]
    assert list(bmp.split(b"".join(messages))) == messages
