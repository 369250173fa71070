"""Addresses and prefixes of both families, compared with the standard library's ``ipaddress``."""

from __future__ import annotations

import ipaddress

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net import addr
from podwire.emulator.net.addr import Prefix, format_ip, parse_address, parse_ip
from podwire.emulator.net.stack.ip.fib import path_hash
from podwire.emulator.net.wire.checksum import checksum, pseudo_header_sum

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
# Mostly zero groups, which exercise the choice of the run that "::" replaces.
SPARSE = st.lists(st.sampled_from(["0", "0", "1", "fd00"]), min_size=8, max_size=8)
ADDRESSES = st.ip_addresses() | SPARSE.map(lambda groups: ipaddress.ip_address(":".join(groups)))
NETWORKS = st.builds(
    lambda ip, bits: ipaddress.ip_network((ip, bits % (ip.max_prefixlen + 1)), strict=False),
    ADDRESSES,
    st.integers(0, 128),
)


@given(ADDRESSES)
@example(ipaddress.ip_address("::"))
@example(ipaddress.ip_address("::1"))
@example(ipaddress.ip_address("ff02::1"))
@example(ipaddress.ip_address("224.0.0.1"))
@example(ipaddress.ip_address("::ffff:1.2.3.4"))
def test_addresses_agree_with_ipaddress(theirs: Address) -> None:
    ours = parse_address(theirs.exploded)
    mapped = getattr(theirs, "ipv4_mapped", None)
    assert format_ip(ours) == (str(theirs) if mapped is None else f"::ffff:{mapped}")
    assert parse_address(format_ip(ours)) == addr.unpack_ip(theirs.packed) == ours
    assert (addr.ip_version(ours), addr.pack_ip(ours)) == (theirs.version, theirs.packed)
    assert Prefix.single(ours) == Prefix.parse_any(theirs.exploded)
    assert addr.unmapped(ours) == (ours if mapped is None else int(mapped))
    assert addr.is_loopback(addr.unmapped(ours)) == (mapped or theirs).is_loopback
    assert addr.is_multicast(addr.unmapped(ours)) == (mapped or theirs).is_multicast


@given(NETWORKS, NETWORKS, ADDRESSES)
@example(*map(ipaddress.ip_network, ("10.2.7.0/24", "::/0")), ipaddress.ip_address("fd00::a02:705"))
@example(*map(ipaddress.ip_network, ("::/0", "fd00::/8")), ipaddress.ip_address("0.0.0.1"))
def test_prefixes_agree_with_ipaddress(one, other, ip: Address) -> None:
    first, second = Prefix.parse_any(str(one)), Prefix.parse_any(str(other))
    same = one.version == other.version
    assert (first.version, first.width) == (one.version, one.max_prefixlen)
    assert first.size == one.num_addresses
    assert addr.pack_ip(first.broadcast) == one.broadcast_address.packed
    assert Prefix.parse_any(str(first)) == Prefix.of(first.broadcast, first.length) == first
    assert (parse_address(str(ip)) in first) == (ip in one)
    assert first.overlaps(second) == (same and one.overlaps(other))
    assert first.covers(second) == (same and other.subnet_of(one))


@pytest.mark.parametrize(
    "text", [":", "1::2::3", "fe80::1%eth0", "[::1]", "::/129", "::1/64", "::/", "::/" + "1" * 5000]
)
def test_invalid_ipv6_text_is_rejected(text: str) -> None:
    assert addr.address_or_none(text) is addr.prefix_or_none(text) is None
    with pytest.raises(UsageError, match=r"not an IPv6|host bits"):
        Prefix.parse_any(text)


def test_the_ipv4_parsers_reject_ipv6() -> None:
    for parse in (parse_ip, Prefix.parse):
        with pytest.raises(UsageError, match="not an IPv4"):
            parse("fd00::1")


@given(ADDRESSES.map(str) | st.just("web"), st.integers(0, 65535))
def test_host_and_port_round_trip(host: str, port: int) -> None:
    joined = addr.join_host_port(host, port)
    assert joined.startswith("[") == (":" in host)
    assert addr.split_host_port(joined) == (host, str(port))


@pytest.mark.parametrize("text", ["web", "[::1]", "::1", "fd00::1:80"])
def test_an_address_without_a_distinct_port_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"missing port|too many colons"):
        addr.split_host_port(text)


@given(st.ip_addresses(v=6), st.ip_addresses(v=6))
def test_the_tag_does_not_change_a_checksum(src: Address, dst: Address) -> None:
    initial = pseudo_header_sum(parse_address(str(src)), parse_address(str(dst)), 6, 20)
    assert checksum(b"", initial) == checksum(src.packed + dst.packed, 6 + 20)


def test_path_hash_uses_all_bits_of_an_ipv6_address() -> None:
    pods = [parse_address(f"fd00:10:244:{node:x}::2") for node in range(100)]
    assert len({path_hash(pods[0], pod) for pod in pods}) == 100
    assert len({path_hash(pod, pods[0]) for pod in pods}) == 100
