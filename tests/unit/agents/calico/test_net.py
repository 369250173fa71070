"""Addresses and networks as Calico's Go code reads them."""

from __future__ import annotations

import pytest

from podwire.agents.calico.resources.net import read_cidr, read_ip
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, ip_version


@pytest.mark.parametrize(
    ("text", "version", "printed"),
    [
        ("10.1.2.3", 4, "10.1.2.3"),
        ("::ffff:10.1.2.3", 4, "10.1.2.3"),
        ("::FFFF:0a01:0203", 4, "10.1.2.3"),
        ("FD00::0:1", 6, "fd00::1"),
    ],
)
def test_addresses_are_read_and_printed_in_their_shortest_form(
    text: str, version: int, printed: str
) -> None:
    ip = read_ip(text)
    assert (ip_version(ip), format_ip(ip)) == (version, printed)


@pytest.mark.parametrize("text", ["", "10.1.2", "10.1.2.03", "fe80::1%eth0", "10.1.2.3/32", "1"])
def test_addresses_that_go_rejects_are_rejected(text: str) -> None:
    with pytest.raises(UsageError, match="invalid IP address: "):
        read_ip(text)


@pytest.mark.parametrize(
    "text",
    [
        "10.0.0.0/255.255.0.0",
        "10.0.0.0/0.0.255.255",
        "10.0.0.0/33",
        "10.0.0.0/",
        "10.0.0.0/-1",
        "fe80::1%eth0/64",
        "fd00::/129",
    ],
)
def test_networks_that_go_rejects_are_rejected(text: str) -> None:
    with pytest.raises(UsageError, match="invalid CIDR address: "):
        read_cidr(text)


@pytest.mark.parametrize(
    ("text", "printed"),
    [("10.1.2.3/16", "10.1.0.0/16"), ("10.1.2.3", "10.1.2.3/32"), ("fd00::1", "fd00::1/128")],
)
def test_host_bits_are_cleared_and_a_bare_address_is_a_host_network(
    text: str, printed: str
) -> None:
    assert str(read_cidr(text)) == printed
