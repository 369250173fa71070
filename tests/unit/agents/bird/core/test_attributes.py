"""Path attributes: their octets, RFC 7606's handling of errors, and RFC 6793's wide AS numbers."""

from __future__ import annotations

import pytest

from podwire.agents.bird.core.messages import attributes
from podwire.agents.bird.core.messages.attribute_decoder import (
    DecodeContext,
    Decoded,
    MpReach,
    MpUnreach,
    decode,
    split_multiprotocol,
    valid_next_hop,
)
from podwire.agents.bird.core.messages.attribute_encoder import attribute, encode
from podwire.agents.bird.core.messages.attributes import AS_TRANS, Attrs, build_path
from podwire.agents.bird.core.net import parse_address
from tests.support.bgp.bgp_core import peer_error, sequence, words

X = bytes.fromhex
INTERNAL, NARROW = DecodeContext(internal=True), DecodeContext(as4=False)
SET, SEQUENCE, CONFED_SEQUENCE, CONFED_SET = 1, 2, 3, 4
# What an empty block of attributes is decoded to.
DEFAULTS = Attrs(local_pref=100)


def test_every_attribute_has_its_flags_and_its_place_in_the_order_of_types() -> None:
    block = X(
        "400101 02  400206 0201 0000fde9  400304 0a000009  800404 00000000  400504 00000007  400600"
        " c00708 0000fde9 0a000001  c00804 00010002  800904 0a000002  800a04 0a000003"
        " c01008 0002000100000002  e01f01 aa  c0200c 000000010000000200000003  e06301 bb"
    )
    attrs = Attrs(
        origin=2,
        as_path=sequence(65001),
        next_hop=X("0a000009"),
        med=0,
        local_pref=7,
        atomic_aggregate=True,
        aggregator=X("0000fde9 0a000001"),
        communities=X("00010002"),
        originator_id=0x0A000002,
        cluster_list=X("0a000003"),
        ext_communities=X("0002000100000002"),
        large_communities=words(1, 2, 3),
        unknown=((0xE0, 31, b"\xaa"), (0xE0, 99, b"\xbb")),
    )
    assert encode(attrs, as4=True, next_hop=True) == block
    assert decode(block, INTERNAL) == Decoded(attrs, seen=frozenset([*range(1, 11), 16, 32]))
    assert encode(Attrs(), as4=True, next_hop=False) == X("400101 00  400200")


def test_a_value_of_more_than_255_octets_has_an_extended_length() -> None:
    assert attribute(0xC0, 8, bytes(255))[:3] == X("c008ff")
    assert attribute(0xC0, 8, bytes(256))[:4] == X("d008 0100")
    block = attribute(0xC0, 8, bytes(260)) + X("5002 0000")
    assert decode(block, INTERNAL) == Decoded(
        DEFAULTS._replace(communities=bytes(260)), seen=frozenset({2, 8})
    )


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("4001", "attribute header overruns the attributes"),
        ("500100", "attribute header overruns the attributes"),
        ("400102 00", "attribute 1 overruns the attributes"),
        ("800101 00", "attribute 1 has flags 0x80"),
        ("c00f03 000201", "attribute 15 has flags 0xc0"),
        ("400100", "ORIGIN is empty"),
        ("400101 03", "ORIGIN is 03"),
        ("400102 0000", "ORIGIN is 0000"),
        ("400201 02", "AS_PATH has a partial segment"),
        ("400202 0200", "AS_PATH segment overruns or is empty"),
        ("400205 0201 000001", "AS_PATH segment overruns or is empty"),
        ("400206 0301 00000001", "AS_PATH segment of type 3"),
        ("40020c 0201 00000001 0101 00000000", "AS 0 in AS_PATH"),
        ("400303 0a0000", "NEXT_HOP of 3 octets"),
        ("400304 e0000001", "NEXT_HOP 224.0.0.1 is not a unicast address"),
        ("800405 0000000000", "MULTI_EXIT_DISC of 5 octets"),
        ("c00800", "COMMUNITIES of 0 octets"),
        ("c01004 00000000", "EXTENDED_COMMUNITIES of 4 octets"),
        # Of several errors, the first is reported.
        ("800101 00  4002", "attribute 1 has flags 0x80"),
        ("800101 00  400205 00", "attribute 1 has flags 0x80"),
        ("800101 00  800200  c00f03 000201  c00800", "attribute 1 has flags 0x80"),
        ("400100  c00800", "ORIGIN is empty"),
    ],
)
def test_a_malformed_attribute_is_the_reason_to_treat_routes_as_withdrawn(
    text: str, reason: str
) -> None:
    decoded = decode(X(text), INTERNAL)
    assert (decoded.bad, decoded.malformed) == (reason, True)


def test_a_discarded_attribute_does_not_affect_the_following_ones() -> None:
    discarded = ["400601 00", "c00706 fde9 0a000001", "c00708 00000000 0a000001", "806301 00"]
    # A peer with wide AS numbers has no use for AS4_PATH; the second ORIGIN is a duplicate.
    for text in [*discarded, "c01106 0201 00000001", "400101 02"]:
        decoded = decode(X(f"400101 01  400206 0201 00000002 {text} 800404 00000005"), INTERNAL)
        expected = DEFAULTS._replace(origin=1, as_path=sequence(2), med=5)
        assert (decoded.attrs, decoded.bad) == (expected, ""), text


def test_an_unknown_attribute_is_kept_once_and_marked_partial_unless_it_is_well_known() -> None:
    decoded = decode(X("d063 0001 aa  c06301 bb  c06401 cc"), INTERNAL)
    assert decoded.attrs.unknown == ((0xE0, 99, b"\xaa"), (0xE0, 100, b"\xcc"))
    assert peer_error(decode, X("406301 aa"), INTERNAL)[:2] == (3, 2)


def test_multiprotocol_attributes_are_taken_out_of_the_block() -> None:
    origin, med, value = X("400101 00"), X("800404 00000005"), bytes(258)
    block = origin + attribute(0x80, 14, value) + med + X("800f00")
    assert split_multiprotocol(block) == (origin + med, [(0x90, 14, value), (0x80, 15, b"")])
    assert split_multiprotocol(X("900f 0000")) == (b"", [(0x90, 15, b"")])
    for truncated in (X("900f00"), X("800f01"), X("800f")):
        assert split_multiprotocol(origin + truncated) == (origin + truncated, [])


def test_the_next_hop_of_a_supported_family_must_have_its_size() -> None:
    def reach(afi: int, safi: int, size: int, nlri: bytes = b"") -> bytes:
        return attribute(0x80, 14, bytes((0, afi, safi, size)) + b"h" * size + b"\0" + nlri)

    for afi, safi, size in [(1, 1, 4), (2, 1, 16), (2, 1, 32), (3, 1, 0), (1, 2, 12)]:
        for nlri in (b"", b"nlri"):
            decoded = decode(reach(afi, safi, size, nlri), INTERNAL)
            assert decoded.reach == MpReach(afi, safi, b"h" * size, nlri)
    wrong_sizes = [reach(1, 1, 16), reach(2, 1, 4)]
    for bad in [*wrong_sizes, X("800e03 000101"), X("800e08 00010104 0a000009"), X("800f02 0002")]:
        assert peer_error(decode, bad, INTERNAL) == (3, 9, bad[3:])
    unreach = X("800f04 000201 00")
    assert decode(unreach, INTERNAL).unreach == MpUnreach(2, 1, b"\0")
    for twice in (unreach * 2, reach(1, 1, 4) * 2):
        assert peer_error(decode, twice, INTERNAL) == (3, 1, b"")


def test_a_next_hop_is_a_unicast_address_of_another_host() -> None:
    def is_valid(text: str, **context: object) -> bool:
        return not valid_next_hop(parse_address(text), DecodeContext(**context))

    assert all(map(is_valid, ["1.0.0.0", "126.0.0.1", "128.0.0.1", "223.0.0.1", "::1", "fe80::1"]))
    assert not any(map(is_valid, ["0.0.0.1", "127.0.0.1", "224.0.0.1", "::", "ff02::1"]))
    assert is_valid("127.0.0.1", loopback=True)
    for own in ("10.0.0.1", "fd00::1"):
        assert not is_valid(own, own_address=parse_address(own))
    own, link_local = parse_address("fd00::1"), parse_address("fe80::1")
    assert valid_next_hop(own + link_local, DecodeContext(own_address=own))
    assert valid_next_hop(bytes(16) + link_local, DecodeContext())


def test_the_enforced_first_as_must_start_a_sequence() -> None:
    def is_accepted(path: bytes) -> bool:
        return not decode(attribute(0x40, 2, path), DecodeContext(enforce_first_as=7)).bad

    assert is_accepted(sequence(7, 8))
    assert not any(map(is_accepted, [b"", sequence(8, 7), build_path([(SET, (7,))])]))


def test_a_narrow_peer_gets_as4_attributes_only_for_wide_numbers() -> None:
    def narrowed(asn: int) -> bytes:
        path = build_path([(SEQUENCE, (asn,)), (SET, (1,))])
        attrs = Attrs(origin=0, as_path=path, aggregator=words(asn, 9), local_pref=100)
        block = encode(attrs, as4=False, next_hop=False)
        assert decode(block, NARROW).attrs == attrs
        return block

    assert narrowed(65535) == X(
        "400101 00  400208 0201ffff 01010001  400504 00000064  c00706 ffff 00000009"
    )
    assert narrowed(65536) == X(
        "400101 00  400208 02015ba0 01010001  400504 00000064  c00706 5ba0 00000009"
        " c0110c 020100010000 010100000001  c01208 00010000 00000009"
    )


def test_a_narrow_path_must_consist_of_complete_segments() -> None:
    assert decode(X("400205 0202 0001 00"), NARROW).bad == "AS_PATH segment overruns"
    assert decode(X("400205 0201 0001 02"), NARROW).bad == "AS_PATH has a partial segment"
    assert decode(X("400202 0200"), NARROW).bad == "AS_PATH segment overruns or is empty"


def test_as4_path_is_ignored_if_it_is_malformed_or_obsolete() -> None:
    def path_with(as4_path: bytes, others: str = "") -> bytes:
        block = X("400204 0201 5ba0") + attribute(0xC0, 17, as4_path) + X(others)
        return decode(block, NARROW).attrs.as_path

    wide, as4_aggregator = sequence(70000), "c01208 00011170 00000009"
    for kind in (CONFED_SEQUENCE, CONFED_SET):
        assert path_with(build_path([(kind, (5,))]) + wide) == wide
    for malformed in ("02", "0200", "0301 000000", "0001 00000005", "0501 00000005"):
        assert path_with(wide + X(malformed)) == sequence(AS_TRANS), malformed
    assert path_with(wide, f"c00706 0007 00000009 {as4_aggregator}") == sequence(AS_TRANS)
    assert path_with(wide, "c00706 0007 00000009") == path_with(wide, as4_aggregator) == wide
    assert decode(attribute(0xC0, 17, wide), NARROW).attrs == DEFAULTS


@pytest.mark.parametrize(
    ("path", "as4_path", "merged"),
    [
        ([(SEQUENCE, (1,))], [(SEQUENCE, (8, 9))], "1"),
        ([(SEQUENCE, (1, 2))], [(SEQUENCE, (8, 9))], "8 9"),
        ([(SEQUENCE, (1, 2, 3))], [(SEQUENCE, (9,))], "1 2 9"),
        ([(SEQUENCE, (1, 2))], [], "1 2"),
        ([(SEQUENCE, (1, 2))], [(SET, (8, 9))], "1 {8 9}"),
        ([(SET, (1, 2)), (SEQUENCE, (3,))], [(SEQUENCE, (9,))], "{1 2} 9"),
        ([(SET, (1, 2)), (SEQUENCE, (3, 4))], [(SEQUENCE, (9,))], "{1 2} 3 9"),
        ([(SEQUENCE, (1,)), (SET, (2, 3)), (SET, (4,))], [(SEQUENCE, (9,))], "1 {2 3} 9"),
        (
            [(CONFED_SEQUENCE, (1,)), (CONFED_SET, (2,)), (SET, (3,))],
            [(SET, (9,))],
            "(1) ({2}) {9}",
        ),
    ],
)
def test_as4_path_replaces_as_many_numbers_at_the_end_of_the_path_as_it_has(
    path: list, as4_path: list, merged: str
) -> None:
    result = attributes.merge_as4_path(build_path(path), build_path(as4_path))
    assert attributes.format_path(result) == merged


def test_a_segment_grows_to_255_numbers_and_no_further() -> None:
    full, one = sequence(*[7] * 255), sequence(7)
    assert attributes.path_prepend(b"", 7, 255) == full
    assert attributes.path_prepend(full, 7) == one + full
    assert sequence(*[7] * 256) == full + one
    assert attributes.merge_as4_path(full, one) == full
    assert attributes.merge_as4_path(full + one, full) == one + full
    as_set = build_path([(SET, (1,))])
    assert attributes.path_prepend(as_set, 7) == one + as_set


def test_a_set_counts_as_one_hop_and_is_neither_first_nor_last_as() -> None:
    as_set, confederation = build_path([(SET, (4, 5))]), build_path([(CONFED_SEQUENCE, (6,))])
    expected = {
        b"": (0, 0, 0),
        sequence(1): (1, 1, 1),
        sequence(1, 2) + sequence(3, 4, 5): (5, 1, 5),
        sequence(1, 2) + as_set: (3, 1, 0),
        as_set + confederation + sequence(3): (2, 0, 3),
    }
    for path, (length, first, last) in expected.items():
        assert attributes.path_length(path) == length
        assert (attributes.path_first(path), attributes.path_last(path)) == (first, last)


def test_a_value_is_found_only_on_the_boundaries_of_a_list() -> None:
    assert not attributes.list_contains(b"xabcdxxx", b"abcd")
    assert attributes.list_contains(b"xxxaaaaa", b"aaaa")
    assert attributes.path_count(sequence(1, 2, 1), 1) == 2
    assert attributes.path_count(sequence(1, 2), 0x10000) == 0
    assert attributes.community_pairs(X("00010002 00030004")) == ((1, 2), (3, 4))
    assert attributes.large_triples(words(1, 2, 3)) == ((1, 2, 3),)
