"""The octets of BGP messages, against the layouts in the RFCs."""

from __future__ import annotations

import itertools

import pytest

from podwire.agents.bird.core.errors import BgpPeerError, error_text
from podwire.agents.bird.core.messages.capabilities import (
    Capabilities,
    CapabilityReader,
    LongLived,
    Restart,
)
from podwire.agents.bird.core.messages.message import (
    KEEPALIVE,
    MARKER,
    NOTIFICATION,
    OPEN,
    ROUTE_REFRESH,
    UPDATE,
    Framer,
    Notification,
    Open,
    RouteRefresh,
    message,
    shutdown_data,
)
from podwire.agents.bird.core.messages.update import (
    announcements,
    end_of_rib,
    split_update,
    withdrawals,
)
from podwire.agents.bird.core.net import (
    Afi,
    Net,
    NlriError,
    format_address,
    is_link_local,
    is_routable,
    parse_address,
    routable,
    split_nlri,
    split_path_nlri,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix
from tests.support.bgp.bgp_core import A, B, peer_error, split_messages

X = bytes.fromhex
# Version 4, AS 65001, hold time 90, identifier 10.0.0.9.
OPEN_HEAD = X("04 fde9 005a 0a000009")
HOP6 = parse_address("fd00::1")


def framer_with(data: bytes, limit: int = 4096) -> Framer:
    framer = Framer()
    framer.limit = limit
    framer.feed(data)
    return framer


def header(kind: int, length: int) -> bytes:
    return MARKER + length.to_bytes(2, "big") + bytes((kind,))


def read_capabilities(text: str) -> Capabilities:
    reader = CapabilityReader()
    reader.read(X(text))
    return reader.result()


@pytest.mark.parametrize(
    ("kind", "shortest", "longest"),
    [
        (OPEN, 29, 4096),
        (UPDATE, 23, 5000),
        (NOTIFICATION, 21, 5000),
        (KEEPALIVE, 19, 19),
        (ROUTE_REFRESH, 23, 5000),
    ],
)
def test_each_type_has_its_range_of_lengths(kind: int, shortest: int, longest: int) -> None:
    for length in (shortest, longest):
        body = bytes(length - 19)
        assert framer_with(message(kind, body), limit=5000).take() == [(kind, body)]
    for length in (shortest - 1, longest + 1):
        framer = framer_with(header(kind, length), limit=5000)
        assert peer_error(framer.take) == (1, 2, length.to_bytes(2, "big"))


def test_an_unknown_type_is_reported_only_with_a_possible_length() -> None:
    for length in (19, 4096):
        assert peer_error(framer_with(header(9, length)).take) == (1, 3, b"\x09")
    for length in (18, 4097):
        assert peer_error(framer_with(header(9, length)).take) == (1, 2, length.to_bytes(2, "big"))


def test_messages_before_a_bad_header_are_delivered_first() -> None:
    framer = framer_with(message(KEEPALIVE) + b"\0" + message(KEEPALIVE)[1:])
    assert framer.take() == [(KEEPALIVE, b"")]
    assert peer_error(framer.take) == (1, 1, b"")


def test_the_framer_pauses_after_an_open_and_waits_for_complete_messages() -> None:
    last = message(UPDATE, bytes(4))
    framer = framer_with(message(OPEN, bytes(10)) + message(KEEPALIVE) + last[:18])
    assert (framer.take(), framer.take()) == ([(OPEN, bytes(10))], [(KEEPALIVE, b"")])
    assert not framer.has_header
    framer.feed(last[18:-1])
    assert (framer.has_header, framer.take()) == (True, [])
    framer.feed(last[-1:])
    assert framer.take() == [(UPDATE, bytes(4))]


def test_all_capabilities_have_the_layout_of_their_rfc() -> None:
    text = (
        "0104 00010001  0104 00020001  0200  0600  400a cfff 00010180 00020100  4104 00010002"
        " 4508 00010101 00020103  4600  470e 00010180 010203 00020100 000005"
    )
    capabilities = Capabilities(
        families=(1, 2),
        route_refresh=True,
        extended_message=True,
        restart=Restart(4095, True, True, ((1, True), (2, False))),
        as4=65538,
        add_path=((1, 1), (2, 3)),
        enhanced_refresh=True,
        long_lived=LongLived(((1, True, 0x010203), (2, False, 5))),
    )
    assert capabilities.encode() == X(text)
    assert read_capabilities(text) == capabilities
    for text, restart in {
        "4002 0000": Restart(),
        "4002 8001": Restart(1, restarting=True),
        "4002 4001": Restart(1, notification=True),
    }.items():
        assert Capabilities(restart=restart).encode() == X(text)
        assert read_capabilities(text).restart == restart


@pytest.mark.parametrize(("afi", "safi"), [("0003", "01"), ("0101", "01"), ("0001", "02")])
def test_capabilities_of_unsupported_families_are_skipped(afi: str, safi: str) -> None:
    family = afi + safi
    text = f"0104 {afi}00{safi}  4006 0000 {family}80  4504 {family}03  4707 {family}80000001"
    assert read_capabilities(text) == Capabilities(restart=Restart(), long_lived=LongLived())


def test_repeated_families_invalid_modes_and_unknown_codes_are_tolerated() -> None:
    text = "0104 00010001  0104 00010001  4508 00010100 00020104  6301 ff"
    assert read_capabilities(text) == Capabilities(families=(1,), unknown=(99,))


def test_a_capability_of_the_wrong_length_is_an_open_error() -> None:
    truncated = ["02", "6302 00"]
    not_empty = ["0201 00", "0601 00", "4601 00"]
    misfits = ["0103 000100", "4000", "4003 000000", "4102 0000", "4503 000101", "4701 00"]
    for text in truncated + not_empty + misfits:
        assert peer_error(read_capabilities, text) == (2, 0, b""), text


def test_parameters_take_the_long_form_from_254_octets_of_capabilities() -> None:
    def parameters(capabilities: Capabilities) -> bytes:
        return Open(65001, 90, 0x0A000009, capabilities).body().removeprefix(OPEN_HEAD)

    assert parameters(Capabilities()) == b"\0"
    fits = Capabilities(families=(1,) * 40, restart=Restart(), long_lived=LongLived(((1, 0, 0),)))
    assert parameters(fits) == X("ff 02fd") + fits.encode()
    too_long = Capabilities(families=(1,) * 42, route_refresh=True)
    assert parameters(too_long) == X("ff ff 0101 02 00fe") + too_long.encode()


def test_an_open_is_read_in_both_forms_and_with_several_parameters() -> None:
    plain = Open(65001, 90, 0x0A000009)
    for text in ("00", "02 0200", "ff ff 0000", "01 ff 0003 020000"):
        assert Open.parse(OPEN_HEAD + X(text)) == plain
    both = Capabilities(route_refresh=True, as4=70000)
    for text in ("0c 0202 0200 0206 4104 00011170", "ff ff 000e 020002 0200 020006 4104 00011170"):
        assert Open.parse(OPEN_HEAD + X(text)) == plain._replace(capabilities=both)
    assert (plain.true_as, plain._replace(capabilities=both).true_as) == (65001, 70000)


def test_inconsistent_parameters_are_an_open_error() -> None:
    for text in ("01", "00 00", "00 ff0000", "01 02", "02 0201", "ff ff00", "ff ff 0002 0200"):
        assert peer_error(Open.parse, OPEN_HEAD + X(text)) == (2, 0, b""), text
    assert peer_error(Open.parse, OPEN_HEAD + X("02 0100")) == (2, 4, b"")
    assert peer_error(Open.parse, b"\x03" + OPEN_HEAD[1:] + b"\0") == (2, 1, b"\0\x04")


def test_only_a_shutdown_or_a_reset_carries_a_text() -> None:
    """RFC 9003."""
    texts = {
        b"\x06\x02\x02hi": 'Administrative shutdown: "hi"',
        b"\x06\x04\x02a\nrest": 'Administrative reset: "a?"',
        b"\x06\x02\x03hi": "Administrative shutdown",
        b"\x06\x02\x00hi": "Administrative shutdown",
        b"\x06\x02": "Administrative shutdown",
        b"\x06\x03\x02hi": "Peer de-configured",
        b"\x02\x02\x02hi": "Bad peer AS",
    }
    assert {body: Notification.parse(body).text for body in texts} == texts
    assert (shutdown_data(""), shutdown_data("hi")) == (b"", b"\x02hi")
    assert shutdown_data("é" * 200) == b"\xfe" + "é".encode() * 127


def test_an_unknown_subcode_has_the_text_of_its_code() -> None:
    assert (error_text(6, 99), error_text(99, 1)) == ("Cease", "Unknown error 99.1")
    assert str(BgpPeerError(2, 2)) == "Bad peer AS"


def test_a_route_refresh_has_its_subtype_between_afi_and_safi() -> None:
    refresh = RouteRefresh(afi=2, safi=1, subtype=3)
    assert (refresh.body(), RouteRefresh.parse(X("0002 03 01"))) == (X("0002 03 01"), refresh)


def test_the_lengths_in_an_update_must_fit_into_the_message() -> None:
    withdrawn, attributes = b"w" * 258, b"a" * 259
    body = X("0102") + withdrawn + X("0103") + attributes
    assert split_update(body + b"n") == (withdrawn, attributes, b"n")
    assert split_update(X("0001 00 0000")) == (b"\0", b"", b"")
    for bad in (body[:-1], X("0001 00 00")):
        assert peer_error(split_update, bad) == (3, 1, b"")


def test_ipv6_routes_travel_in_multiprotocol_attributes() -> None:
    key = Net.parse("fd00::/16").key
    assert end_of_rib(Afi.IPV6) == message(UPDATE, X("0000 0006 800f03 000201"))
    assert withdrawals(Afi.IPV6, [key], 4096) == [
        message(UPDATE, X("0000 0009 800f06 000201 10fd00"))
    ]
    assert announcements(Afi.IPV6, b"AT", HOP6, [key], 4096) == [
        message(UPDATE, X("0000 001d 800e18 000201 10") + HOP6 + b"\0" + key + b"AT")
    ]


@pytest.mark.parametrize(
    ("pack", "overhead"),
    [
        (lambda keys, limit: withdrawals(Afi.IPV4, keys, limit), 23),
        (lambda keys, limit: withdrawals(Afi.IPV6, keys, limit), 23 + 4 + 3),
        (lambda keys, limit: announcements(Afi.IPV4, b"AT", b"", keys, limit), 23 + 2),
        (lambda keys, limit: announcements(Afi.IPV6, b"AT", HOP6, keys, limit), 23 + 2 + 4 + 21),
    ],
)
def test_a_message_is_filled_exactly_to_its_limit(pack, overhead: int) -> None:
    keys, full = [A] * 100, overhead + 400
    assert len(b"".join(pack(keys, full))) == full
    assert len(split_messages(b"".join(pack(keys, full - 1)))) == 2


def test_attributes_must_leave_space_for_the_longest_prefix_with_a_path_identifier() -> None:
    for afi, needed, key in ((Afi.IPV4, 23 + 9, bytes(9)), (Afi.IPV6, 23 + 25 + 21, bytes(21))):
        assert len(split_messages(b"".join(announcements(afi, b"", HOP6, [key] * 2, needed)))) == 2
        assert announcements(afi, b"", HOP6, [key], needed - 1) == []


@pytest.mark.parametrize("afi", list(Afi))
def test_prefixes_of_every_length_lose_their_host_bits(afi: Afi) -> None:
    for length in range(afi.bits + 1):
        host_bits = afi.bits - length
        net = Net(afi, (2**length - 1) << host_bits, length)
        dirty = bytes((length,)) + b"\xff" * ((length + 7) // 8)
        assert Net.from_key(afi, net.key) == Net.of(net.prefix) == Net.parse(str(net)) == net
        assert list(split_nlri(afi, dirty)) == [net.key]
        assert list(split_nlri(afi, net.key * 2)) == [net.key] * 2
        assert list(split_nlri(afi, b"\0" + dirty + A)) == [b"\0", net.key, A]
        assert split_path_nlri(afi, (X("01020304") + dirty) * 2) == [(0x01020304, net.key)] * 2


@pytest.mark.parametrize("afi", list(Afi))
def test_a_malformed_prefix_is_reported_with_its_offset(afi: Afi) -> None:
    too_long = bytes((afi.bits + 1,)) + bytes(afi.bits // 8 + 1)
    path_id = bytes(4)
    for split, block, offset in [
        (split_nlri, too_long, 0),
        (split_nlri, A + too_long, 4),
        (split_nlri, A + B[:-1], 4),
        (split_path_nlri, path_id, 0),
        (split_path_nlri, path_id + too_long, 0),
        (split_path_nlri, path_id + A + path_id + B[:-1], 8),
    ]:
        with pytest.raises(NlriError, match=f"offset {offset}$") as caught:
            split(afi, block)
        assert caught.value.at == offset


def test_loopback_multicast_and_link_local_networks_are_not_routable() -> None:
    good = "0.0.0.0/0 1.0.0.0/8 126.0.0.0/8 128.0.0.0/8 223.0.0.0/8 ::/0 ::/127 ::2/128 fe80::/9"
    good += " fec0::/10 fd80::/10 7f00::/8 e000::/8"
    bad = "0.0.0.0/8 127.0.0.0/8 224.0.0.0/8 ::/128 ::1/128 ff00::/8 fe80::/10 febf::/16"
    for text in good.split() + bad.split():
        net, expected = Net.parse(text), text in good.split()
        assert is_routable(net.afi, net.key) == expected, text
        assert routable(net.afi, [net.key], net.key) == ([net.key] if expected else []), text
    mixed = [X("080a"), X("180a0a0a"), X("087f")]
    assert routable(Afi.IPV4, mixed, b"".join(mixed)) == mixed[:2]
    assert routable(Afi.IPV4, [], b"") == []


def test_a_bogus_network_is_found_among_prefixes_of_any_sizes() -> None:
    good = [Net.parse(text).key for text in ("10.0.0.0/8", "10.1.0.0/16")]
    bogus = Net.parse("127.1.1.0/24").key
    for keys in itertools.permutations([*good, bogus]):
        assert sorted(routable(Afi.IPV4, keys, b"".join(keys))) == good


def test_a_network_covers_its_parts_in_the_same_family() -> None:
    net = Net.parse("10.0.0.0/16")
    covered = {
        "10.0.0.0/16": True,
        "10.0.255.0/24": True,
        "10.0.0.0/15": False,
        "10.1.0.0/16": False,
    }
    assert {text: net.covers(Net.parse(text)) for text in covered} == covered
    assert not Net.parse("0.0.0.0/0").covers(Net.parse("::/0"))
    assert Net.parse("fd00::/8").prefix == Prefix.parse_any("fd00::/8")


def test_addresses_are_parsed_formatted_and_classified() -> None:
    assert [(afi.version, Afi.of_version(afi.version)) for afi in Afi] == [(4, 1), (6, 2)]
    assert format_address(HOP6 + parse_address("fe80::1")) == "fd00::1"
    local = {
        "fe80::1": True,
        "febf::1": True,
        "fec0::1": False,
        "fd80::1": False,
        "254.128.0.1": False,
    }
    assert {text: is_link_local(parse_address(text)) for text in local} == local
    with pytest.raises(UsageError, match="'x' is not an IPv4 or IPv6 address"):
        parse_address("x")
